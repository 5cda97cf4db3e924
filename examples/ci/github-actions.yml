# .github/workflows/test.yml: starts a cluster, applies your manifests, and waits until they are ready.
# Flotilla is not published on npm. From a Git URL, every job builds it for a few minutes. To save those, commit the
# tarball that `npm pack` writes in a clone, and set FLOTILLA_SOURCE to its path, such as ./vendor/flotilla-0.3.0.tgz.
name: test
on: [push, pull_request]

jobs:
  cluster:
    runs-on: ubuntu-latest
    env:
      FLOTILLA_SOURCE: git+https://HOST/flotilla.git#COMMIT
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with: { node-version: 24 }
      # Ubuntu restricts unprivileged user namespaces. Without them, pods are plain processes that share the host's ports.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: npm install --global "$FLOTILLA_SOURCE"
      - run: flotilla up --detach
      - run: echo "KUBECONFIG=$(flotilla kubeconfig --path)" >> "$GITHUB_ENV"
      - run: kubectl apply -f deploy/
      - run: kubectl wait --for=condition=Available deployment --all --timeout=60s
      - if: failure()
        run: kubectl get pods,events -A; tail -n 50 "$(dirname "$KUBECONFIG")"/logs/*
      - if: always()
        run: flotilla down
