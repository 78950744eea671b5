# The smallest store, for evaluation: one metadata node, one gateway, one vendor and one copy. If a volume is lost, its data is lost.
metad:
  replicas: 1
  persistence: {size: 5Gi}
gateway:
  replicas: 1
vendor:
  replicas: 1
  persistence: {size: 10Gi}
classes:
  STANDARD: {copies: 1}
