apiVersion: v2
name: ullage
description: S3-compatible object store made of the free room of many servers' disks
type: application
# Of the chart and of the product alike: they are released together.
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.30.0-0"
keywords: [s3, object-storage, storage]
annotations:
  artifacthub.io/license: Apache-2.0
