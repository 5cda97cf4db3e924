/** The only skips that CI accepts. Under `CI=true` any other skip or TODO, of a file or of a test at any depth, is a failure. */

export interface AllowedSkip {
  /** The ends of the files' paths, such as `interop/envtest.test.ts`. */
  readonly files: readonly string[];
  /** The reason that the test gives, exactly. The same file still fails if it skips for another reason. */
  readonly reason: string;
}

export const allowedSkips: readonly AllowedSkip[] = [
  // Building the Go programs takes some 20 minutes, and the Java client needs a JDK and Maven.
  {
    reason: 'needs a Go or Java build: make test-long',
    files: [
      'conformance/h2spec.test.ts',
      'conformance/kubernetes/custom-resources.test.ts',
      'conformance/kubernetes/managed-fields.test.ts',
      'conformance/kubernetes/protobuf.test.ts',
      'conformance/kubernetes/quantities.test.ts',
      'conformance/kubernetes/strategic-merge-patch.test.ts',
      'interop/aggregation.test.ts',
      'interop/client-libraries.test.ts',
      'interop/envtest.test.ts',
    ],
  },
  // Single subtests of these files, marked `fullSizeOnly`: CI has no time for every variant.
  {
    reason: 'runs at the full size: make test-long',
    files: [
      'cell/cell.long.test.ts',
      'ci-jobs.long.test.ts',
      'cli/test/up.long.test.ts',
      'cluster/failover.long.test.ts',
      'cluster/membership-process.long.test.ts',
      'containerd-runtime.long.test.ts',
      'containers/comparison.long.test.ts',
      'daily-clusters.long.test.ts',
      'dashboard.long.test.ts',
      'dev-loop.long.test.ts',
      'e2e/readme.long.test.ts',
      'failover/fences.test.ts',
      'flotilla-brain.test.ts',
      'graceful-stop.long.test.ts',
      'hostile-pods.long.test.ts',
      'installed-package.test.ts',
      'interop/helm.test.ts',
      'killed-up.long.test.ts',
      'local-upkeep.long.test.ts',
      'machine-access.long.test.ts',
      'machines/backups.long.test.ts',
      'machines/cluster.test.ts',
      'machines/shutdown.long.test.ts',
      'machines/volumes.long.test.ts',
      'multicluster/fleet.long.test.ts',
      'multicluster/hostile.test.ts',
      'oldest-node.test.ts',
      'pods/pods.long.test.ts',
      'process-cluster.long.test.ts',
      'sandbox-cluster.long.test.ts',
      'second-day.long.test.ts',
      'small-disk.test.ts',
      'test/chaos/chaos.long.test.ts',
      'user-service.long.test.ts',
    ],
  },
  // Its images of PostgreSQL, MongoDB and a JVM have several hundred MB.
  { reason: 'builds large images: make test-long', files: ['containers/real-programs.long.test.ts'] },
  // This depends on the kernel. `test/tools/in-vm.sh` runs it under Debian's.
  { reason: 'the kernel does not track connections of SCTP', files: ['dataplanes.test.ts'] },
  // A machine can run only one of two tests. `test/tools/in-vm.sh` has systemd.
  { reason: 'systemd is not running', files: ['containerd-runtime.long.test.ts'] },
  { reason: 'systemd is running', files: ['containerd-runtime.long.test.ts'] },
];

export function isAllowedSkip(file: string, reason: string): boolean {
  return allowedSkips.some(
    (skip) => skip.reason === reason && skip.files.some((end) => `/${file}`.endsWith(`/${end}`)),
  );
}
