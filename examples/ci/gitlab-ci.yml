# .gitlab-ci.yml: starts a cluster, applies your manifests, and waits until they are ready. No privileged runner is needed: without user
# namespaces, pods are plain processes that share the job's ports.
# Flotilla is not published on npm. From a Git URL, every job builds it for a few minutes. To save those, commit the
# tarball that `npm pack` writes in a clone, and set FLOTILLA_SOURCE to its path, such as ./vendor/flotilla-0.3.0.tgz.
cluster:
  image: node:24
  variables:
    FLOTILLA_SOURCE: git+https://HOST/flotilla.git#COMMIT
  before_script:
    - npm install --global "$FLOTILLA_SOURCE"
    - flotilla up --detach
  script:
    - flotilla apply -f deploy/
    # `url` fails until the Service is reachable.
    - timeout 60 sh -c 'until flotilla url web; do sleep 1; done'
    - flotilla get pods
    - curl --fail --retry 20 --retry-all-errors "$(flotilla url web)"
  after_script:
    - flotilla down
    # GitLab collects artifacts only from the project, and the state is outside of it.
    - cp -r "$(dirname "$(flotilla kubeconfig --path)")/logs" flotilla-logs
  artifacts:
    when: on_failure
    paths: [flotilla-logs]
