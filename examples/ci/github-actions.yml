# .github/workflows/test.yml: starts a cluster, applies your manifests, and waits until they are ready.
# Flotilla is not published on npm: run `npm pack` in a clone and commit the tarball to vendor/.
name: test
on: [push, pull_request]

jobs:
  cluster:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with: { node-version: 24 }
      # Ubuntu restricts unprivileged user namespaces. Without them, pods are plain processes that share the host's ports.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: npm install --global ./vendor/flotilla-0.1.0.tgz
      - run: flotilla up --detach
      - run: echo "KUBECONFIG=$(flotilla kubeconfig --path)" >> "$GITHUB_ENV"
      - run: kubectl apply -f deploy/
      - run: kubectl wait --for=condition=Available deployment --all --timeout=60s
      - if: failure()
        run: kubectl get pods,events -A; tail -n 50 "$(dirname "$KUBECONFIG")"/logs/*
      - if: always()
        run: flotilla down
