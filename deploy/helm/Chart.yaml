apiVersion: v2
name: starling
description: A leaderless key-value store with CRDTs
version: 0.8.0
appVersion: 0.8.0
