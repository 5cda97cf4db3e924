# .github/workflows/test.yml: starts a cluster, applies your manifests, and waits until they are ready.
name: test
on: [push, pull_request]

jobs:
  cluster:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with: { node-version: 24 }
      # Ubuntu forbids namespaces to users without root; without them pods are plain processes that share the machine's ports.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: npx --yes flotilla up --detach
      - run: echo "KUBECONFIG=$PWD/.flotilla/single/kubeconfig" >> "$GITHUB_ENV"
      - run: kubectl apply -f deploy/
      - run: kubectl wait --for=condition=Available deployment --all --timeout=60s
      - if: failure()
        run: kubectl get pods,events -A; tail -n 50 .flotilla/single/logs/*
      - if: always()
        run: npx flotilla down
