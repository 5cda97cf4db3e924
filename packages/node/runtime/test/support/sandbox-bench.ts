/** Fixtures of the sandbox runtime's tests: cluster namespaces, and a runtime in them with a directory of its own. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, systemClock } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { type Cgroup, removeTree } from '@flotilla/linux';
import { openClusterNamespaces, openSandboxRuntime, type OwnedNamespaces, trySandbox } from '@flotilla/runtime';

const trial = await trySandbox();
/** For tests on systems that allow no sandbox: why not. */
export const whereAllowed = { skip: trial.works ? false : `${trial.reason}; ${trial.remedy}` };

export interface SandboxBench {
  readonly directory: string;
  readonly logDirectory: string;
  readonly namespaces: OwnedNamespaces;
  readonly node: NodeRuntime;
  /** A second runtime in the same namespaces, as after a restart of the kubelet. */
  reopen(): Promise<NodeRuntime>;
  /** Ends everything. */
  close(): Promise<void>;
}

interface BenchOptions {
  readonly directory?: string | undefined;
  readonly cgroupParent?: Cgroup | undefined;
}

/** The directory's name has a space and a comma, as a user's may. */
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
