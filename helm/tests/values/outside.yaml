# Vendors outside the cluster too, and keys among the values.
metad: {advertiseDomain: metad.example.com}
outsideVendors: {enabled: true}
networkPolicy: {enabled: true, allowExternal: false}
auth: {rootUser: root, rootPassword: not-a-secret}
