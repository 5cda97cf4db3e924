resources: [hello.yaml]
replicas: [{ name: hello, count: 2 }]
