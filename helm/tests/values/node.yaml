# One Pod with four disks.
node: {enabled: true}
