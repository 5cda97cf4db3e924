# .gitlab-ci.yml: starts a cluster, applies your manifests, and waits until they are ready. The job needs no privileged runner: where it may not
# make namespaces, pods are plain processes that share the job's ports.
cluster:
  image: node:24
  before_script:
    - npx --yes flotilla up --detach
  script:
    - npx flotilla apply -f deploy/
    # `url` fails until the service has an address that answers.
    - timeout 60 sh -c 'until npx flotilla url web; do sleep 1; done'
    - npx flotilla get pods
    - curl --fail --retry 20 --retry-all-errors "$(npx flotilla url web)"
  after_script:
    - npx flotilla down
  artifacts:
    when: on_failure
    paths: [.flotilla/single/logs]
