apiVersion: v2
name: starling
description: A leaderless key-value store with CRDTs
version: 0.2.0
appVersion: 0.2.0
