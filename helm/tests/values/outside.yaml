# Additional vendors outside the cluster, and root keys set in the values.
metad: {advertiseDomain: metad.example.com}
outsideVendors: {enabled: true}
networkPolicy: {enabled: true, allowExternal: false}
auth: {rootUser: root, rootPassword: not-a-secret}
