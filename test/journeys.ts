/**
 * The end-to-end and long tests that CI runs: one real journey for each feature. CI also runs all unit and integration
 * tests, and `make test-all` runs the rest. CI must end within 35 minutes on two cores.
 */
export const journeys: Readonly<Record<string, string>> = {
  "the README's first steps, with kubectl and etcdctl": 'test/e2e/newcomer.test.ts',
  'make up in a container, without the sandbox, on macOS and on a minimal system':
    'test/e2e/profiles/profiles.long.test.ts',
  'the core on the oldest Node': 'test/e2e/lifecycle/oldest-node.test.ts',
  'the core on the newest Node': 'test/e2e/lifecycle/newest-node.test.ts',
  'the store under kills, pauses and partitions': 'test/chaos/chaos.long.test.ts',
  'a deposed leader cannot write': 'test/e2e/failover/fences.test.ts',
  "a laptop's cluster from up to destroy": 'test/e2e/readme.long.test.ts',
  'pods, Services, DNS and volumes in the sandbox': 'test/e2e/sandbox-cluster.long.test.ts',
  'building an image': 'test/differential/build/run.long.test.ts',
  'a Compose project': 'test/e2e/compose/compose.long.test.ts',
  "init, join and a machine's failover": 'test/e2e/machines/cluster.test.ts',
  'a backup and its restore': 'test/e2e/machines/drill.long.test.ts',
  'deploying to several clusters': 'test/e2e/multicluster/deploying.test.ts',
  'the dashboard in a browser': 'test/e2e/workloads/dashboard.long.test.ts',
  metrics: 'test/e2e/monitoring/monitoring.test.ts',
  'the npm package in a project': 'test/e2e/embedding/guides.test.ts',
};
