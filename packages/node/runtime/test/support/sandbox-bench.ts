/**
 * Fixtures for the tests of the sandbox runtime: the Linux namespaces of a cluster, and a runtime in them with a
 * temporary directory.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, systemClock } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { type Cgroup, removeTree } from '@flotilla/linux';
import { openClusterNamespaces, openSandboxRuntime, type OwnedNamespaces, trySandbox } from '@flotilla/runtime';

const trial = await trySandbox();
/** Test options that skip a test, with the reason, if the sandbox runtime does not work on this machine. */
export const whereAllowed = { skip: trial.works ? false : `${trial.reason}; ${trial.remedy}` };

export interface SandboxBench {
  readonly directory: string;
  readonly logDirectory: string;
  readonly namespaces: OwnedNamespaces;
  readonly node: NodeRuntime;
  /** Opens a new runtime in the same namespaces and directory, as a restarted kubelet does. */
  reopen(): Promise<NodeRuntime>;
  /** Closes the runtime, destroys the namespaces with all their pods, and removes the directory. */
  close(): Promise<void>;
}

interface BenchOptions {
  readonly directory?: string | undefined;
  readonly cgroupParent?: Cgroup | undefined;
}

/**
 * Creates cluster namespaces and opens a sandbox runtime in them. The default directory name contains a space and a
 * comma on purpose, because a user's directory may too.
 */
export async function openSandboxBench({
  directory = mkdtempSync(join(tmpdir(), 'flotilla, sandbox-')),
  cgroupParent,
}: BenchOptions = {}): Promise<SandboxBench> {
  const namespaces = await openClusterNamespaces({ cgroupParent });
  const open = (): Promise<NodeRuntime> =>
    openSandboxRuntime({
      namespaces,
      directory: join(directory, 'runtime'),
      owner: { clusterId: 'test', nodeName: 'node-1' },
      podCidr: '10.244.1.0/24',
      imageDirectory: join(directory, 'images'),
      clock: systemClock,
      logger: silentLogger,
    });
  let current = await open();
  return {
    directory,
    logDirectory: join(directory, 'logs'),
    namespaces,
    get node() {
      return current;
    },
    async reopen() {
      current = await open();
      return current;
    },
    async close() {
      await current.close();
      await namespaces.close();
      await removeTree(directory);
    },
  };
}
