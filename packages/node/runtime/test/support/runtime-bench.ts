/**
 * Shared fixtures for the tests of the process runtime: a runtime in a temporary directory, and minimal pod and
 * container configs.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, systemClock } from '@flotilla/base';
import type { ContainerConfig, NodeRuntime, PodSandboxConfig, RuntimeService } from '@flotilla/cri';
import { identifyProcess } from '@flotilla/linux';
import { openProcessRuntime } from '@flotilla/runtime';

export interface RuntimeBench {
  readonly directory: string;
  readonly logDirectory: string;
  readonly node: NodeRuntime;
  /** The CRI RuntimeService of `node`. */
  readonly runtime: RuntimeService;
  /** Opens a new runtime on the same directory, as a restarted kubelet does. */
  reopen(): RuntimeService;
  /** Closes the runtime and leaves its containers running, as a kubelet does when it exits. */
  detach(): Promise<void>;
  close(): Promise<void>;
}

/**
 * Returns a pod CIDR in 127.0.0.0/8 that is derived from the process ID, so that test files can run in parallel without
 * sharing addresses.
 */
export function podCidrOfTest(index = 0): string {
  return `127.${100 + (process.pid % 100)}.${(process.pid >>> 7) % 200}.${(index % 4) * 64}/26`;
}

export function openBench(podCidr = podCidrOfTest()): RuntimeBench {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-runtime-'));
  const open = (): NodeRuntime =>
    openProcessRuntime({
      directory: join(directory, 'runtime'),
      owner: { clusterId: 'test', nodeName: 'node-1' },
      podCidr,
      hostAddress: '127.0.0.1',
      clock: systemClock,
      logger: silentLogger,
    });
  let current: NodeRuntime;
  try {
    current = open();
  } catch (error) {
    rmSync(directory, { recursive: true });
    throw error;
  }
  return {
    directory,
    logDirectory: join(directory, 'logs'),
    get node() {
      return current;
    },
    get runtime() {
      return current.containers;
    },
    reopen() {
      current = open();
      return current.containers;
    },
    detach: () => current.close(),
    async close() {
      const { items } = await current.containers.listPodSandbox({});
      for (const { id } of items) await current.containers.removePodSandbox({ pod_sandbox_id: id });
      await current.close();
      rmSync(directory, { recursive: true });
    },
  };
}

export function sandboxConfig(bench: { readonly logDirectory: string }, name = 'pod'): PodSandboxConfig {
  return {
    metadata: { name, uid: `uid-${name}`, namespace: 'default', attempt: 0 },
    hostname: name,
    log_directory: join(bench.logDirectory, name),
    port_mappings: [],
    labels: {},
    annotations: {},
  };
}

export function containerConfig(command: readonly string[], more: Partial<ContainerConfig> = {}): ContainerConfig {
  return {
    metadata: { name: 'main', attempt: 0 },
    image: { image: 'none' },
    command,
    args: [],
    working_dir: '',
    envs: [],
    mounts: [],
    labels: {},
    annotations: {},
    log_path: 'main/0.log',
    ...more,
  };
}

/**
 * Creates a container and returns its ID. It passes a placeholder `sandbox_config`, because the runtime uses the config
 * that it stored for the sandbox.
 */
export async function createContainer(
  runtime: RuntimeService,
  sandboxId: string,
  config: ContainerConfig,
): Promise<string> {
  const request = { pod_sandbox_id: sandboxId, config, sandbox_config: sandboxConfig({ logDirectory: '' }) };
  return (await runtime.createContainer(request)).container_id;
}

/** Returns the text of each entry in a CRI log file, without the timestamp, stream and tag. */
export function logTexts(path: string): string[] {
  const lines = readFileSync(path, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => line.split(' ').slice(3).join(' '));
}

/** Returns true if a process with this PID exists and is not a zombie. */
export function processRuns(pid: number): boolean {
  if (process.platform !== 'linux') return identifyProcess(pid) !== undefined;
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    return !/^[ZX]/.test(stat.slice(stat.lastIndexOf(')') + 2));
  } catch {
    // If the file cannot be read, the process does not exist.
    return false;
  }
}
