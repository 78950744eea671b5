apiVersion: v2
name: ullage
description: An S3-compatible object store that pools the unused disk space of many servers
type: application
# The chart and the product are released together, with the same version.
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
keywords: [s3, object-storage, storage]
annotations:
  artifacthub.io/license: Apache-2.0
