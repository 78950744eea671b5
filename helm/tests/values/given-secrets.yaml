# No job may create Secrets. They all exist already, under the chart's default names.
secrets: {create: false}
