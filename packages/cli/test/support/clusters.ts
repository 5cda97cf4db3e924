/**
 * Creates fake versions of the state files that `flotilla up` and `flotilla init` write, which other commands use to
 * find a cluster.
 */
import { home, project, write } from './home.ts';
import { type ChildProcess, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { type StateDirectory, prepareStateDirectory, processIdentity, stateDirectory } from '@flotilla/cluster';
import { override } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';

/**
 * Records a project in the user's state directory, and returns the directory that holds the state of the project's
 * clusters.
 */
export function recordProject(path = project): string {
  const base = join(home, 'state/flotilla/projects', createHash('sha256').update(path).digest('hex').slice(0, 16));
  write(join(base, 'project.json'), { path });
  return base;
}

/**
 * Creates the state directory of a stopped local cluster.
 * @param base the directory to create it in. Default: the cluster directory of the test project `shop`.
 */
export function addCluster(name: string, base = recordProject()): StateDirectory {
  const state = stateDirectory(name, base);
  prepareStateDirectory(state);
  const [context, cluster] = [{ cluster: name, user: name }, { server: 'http://127.0.0.1:1' }];
  write(state.kubeconfig, {
    'current-context': name,
    contexts: [{ name, context }],
    clusters: [{ name, cluster }],
    users: [{ name, user: {} }],
  });
  return state;
}

/**
 * Writes `running.json`, so that commands treat the cluster as running. By default, the test's process is recorded as
 * its supervisor.
 */
export function markUp(
  state: StateDirectory,
  { pid = process.pid, ...more }: Record<string, unknown> = {},
): StateDirectory {
  const cluster = state.root.split('/').at(-1);
  const identity = processIdentity(pid as number);
  write(state.running, {
    cluster,
    pid,
    identity,
    kubeconfig: state.kubeconfig,
    ready: true,
    pods: '',
    processes: [],
    ...more,
  });
  return state;
}

/**
 * Creates the state directory `~/server` or `~/worker` for a machine whose node is named `own`. Only a server gets a
 * kubeconfig.
 */
export function addMachine(role: 'server' | 'worker'): StateDirectory {
  const state = role === 'server' ? addCluster(role, home) : stateDirectory(role, home);
  const record = { role, origin: 'init', isComplete: true, nodeName: 'own', address: '127.0.0.1', tlsSans: [] };
  prepareStateDirectory(state);
  write(state.machine, { ...record, runtime: { type: 'sandbox' }, settings: {} });
  return state;
}

/** Starts a dummy process to act as a supervisor or a component. It is killed when the test ends. */
export function startProcess(t: Test, script = 'exec sleep 600'): ChildProcess {
  const child = spawn('sh', ['-c', script], { stdio: ['ignore', 'pipe', 'ignore'] });
  t.teardown(() => void child.kill('SIGKILL'));
  return child;
}

/** Keeps the default image store in the test's home directory. Root would otherwise use the machine's own store. */
export function useOwnImageStore(t: Test): void {
  if (process.getuid?.() === 0) override(t, process, 'getuid', () => 1000);
}
