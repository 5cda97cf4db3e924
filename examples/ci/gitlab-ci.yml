# .gitlab-ci.yml: starts a cluster, applies your manifests, and waits until they are ready. No privileged runner is needed: without user
# namespaces, pods are plain processes that share the job's ports.
# Flotilla is not published on npm: run `npm pack` in a clone and commit the tarball to vendor/.
cluster:
  image: node:24
  before_script:
    - npm install --global ./vendor/flotilla-0.1.0.tgz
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
