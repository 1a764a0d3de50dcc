"""An application for Celery. The variable CELERY_BROKER_URL names its broker."""

from celery import Celery

app = Celery()


@app.task
def add(left, right):
    return left + right
