/**
 * The main fixture of the end-to-end tests. It runs `flotilla up` as a child process, as a user would, in a temporary
 * directory and on free ports, and stops it when the test ends.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import { stringify } from 'yaml';
import { stateBaseOfProject } from './project-state.ts';
import { project, root } from './readme.ts';
import { give, unprivilegedUser } from './unprivileged.ts';

export const flotillaCommand = join(
  project === root ? root : join(project, 'node_modules/flotilla'),
  'packages/cli/bin/flotilla.js',
);
export const exampleManifest = fileURLToPath(new URL('../../examples/web.yaml', import.meta.url));
/** The port of the example's pods. Its Service has port 8080. */
export const examplePort = 8642;

/** The part of tap's `Test` that a fixture needs in order to register its cleanup. */
export interface Teardown {
  teardown(callback: () => Promise<void> | void): void;
}

export interface ClusterShape {
  /**
   * Runs `flotilla up` without a config file. The options of this interface that are written to the config then have no
   * effect. Default: false.
   */
  readonly isDefault?: boolean;
  /**
   * The name of a config that ships with Flotilla, to run instead of a generated config. The options of this interface
   * that are written to the config then have no effect.
   */
  readonly shipped?: string;
  /** A complete config to run instead of a generated one. Set `shipped` to the cluster name that it declares. */
  readonly config?: object;
  readonly processes?: 'separate' | 'one';
  readonly storeMembers?: number;
  /** Whether the store uses TLS. Default: true. */
  readonly storeTls?: boolean;
  readonly apiServers?: number;
  readonly schedulers?: number;
  readonly controllers?: number;
  readonly kubelets?: number;
  /** The container runtime of the nodes. Default: `auto`. */
  readonly runtime?: 'sandbox' | 'process';
  readonly dualStack?: boolean;
  readonly metricsPorts?: Readonly<Record<string, number>>;
  readonly electionTtlSeconds?: number;
  readonly monitorGraceSeconds?: number;
  /** Whether pods keep running after `flotilla up` exits. Default: false. */
  readonly keepPods?: boolean;
  /** Whether the cluster runs as root when the test does. By default it runs as `nobody`. */
  readonly keepsRoot?: boolean;
  /** The user and group ID to run the cluster as when the test runs as root. Default: that of `nobody`. */
  readonly uid?: number;
  /** The path of a manifest to pass to `flotilla up --apply`. */
  readonly apply?: string;
  /**
   * The path of a `registries.yaml`. If the cluster starts without a config file (`isDefault`), the path is passed as
   * `--registries`. Otherwise it is written to the config file.
   */
  readonly registries?: string;
  /** The path of the Node.js binary that runs the cluster. Default: the binary that runs the test. */
  readonly node?: string;
  /** Additional environment variables for `flotilla up`. */
  readonly env?: NodeJS.ProcessEnv;
  /** Called just before each start of `flotilla up`. Benchmarks start their timer here. */
  readonly onSpawn?: () => void;
  /** Called with each chunk of text that `flotilla up` writes to stdout or stderr. */
  readonly onPrinted?: (text: string) => void;
}

/**
 * A minimal cluster that runs all components in one process and runs pods without a sandbox. It suits tests of API
 * clients.
 */
export const smallCluster: ClusterShape = {
  processes: 'one',
  runtime: 'process',
  storeMembers: 1,
  apiServers: 1,
  schedulers: 1,
  controllers: 1,
  kubelets: 1,
};

/**
 * Generous timeouts for tests that are not about timeouts. They keep an overloaded machine from marking a node as
 * NotReady or making a leader lose its lease.
 */
export const longTimeouts: ClusterShape = { monitorGraceSeconds: 300, electionTtlSeconds: 120 };

interface RunningProcess {
  readonly name: string;
  readonly component: string;
  readonly pid?: number;
  readonly state: string;
  readonly restarts: number;
}

/** The paths of the CA certificate, client certificate and key that a client of the store needs. */
interface StoreCredential {
  readonly authority: string;
  readonly certificate: string;
  readonly key: string;
}

/** The store's endpoints and the contents of its client TLS files, in the form that `createEtcdClient` takes. */
export interface StoreAccess {
  readonly endpoints: readonly string[];
  readonly tls: { readonly ca: Buffer; readonly cert: Buffer; readonly key: Buffer };
}

/** The fields of a cluster's `running.json` that tests read. */
interface RunningFile {
  readonly pid: number;
  readonly kubeconfig: string;
  readonly storeEndpoints: readonly string[];
  readonly storeCredential: StoreCredential;
  readonly apiServers: readonly { readonly name: string; readonly endpoint: string }[];
  readonly ready: boolean;
  readonly processes: readonly RunningProcess[];
}

export interface Output {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface Cluster {
  /** The project directory in which `flotilla up` runs. It is also the home directory of the cluster's user. */
  readonly directory: string;
  /** The cluster's state directory. */
  readonly state: string;
  readonly kubeconfig: string;
  /** The namespace that `kubectl` and the functions of `objects.ts` work in. */
  readonly namespace: string;
  /** Creates a namespace, and returns a handle to the same cluster whose `namespace` is the new one. */
  createNamespace(name: string): Promise<Cluster>;
  readonly store: StoreAccess;
  running(): RunningFile;
  /** Returns the process ID of a running component. Throws if the component is not running. */
  pidOf(name: string): number;
  /** Sends a signal (by default SIGKILL) to the component that has this name in the config. */
  kill(name: string, signal?: NodeJS.Signals): void;
  /** Waits until the supervisor reports that a component is ready again, with a process ID other than `oldPid`. */
  untilBack(name: string, oldPid: number): Promise<void>;
  kubectl(...args: string[]): Promise<Output>;
  /** Runs kubectl with `-o json` and returns the parsed output. Throws if kubectl fails. */
  kubectlJson(...args: string[]): Promise<unknown>;
  /** Runs the `flotilla` command as the cluster's user. */
  flotilla(...args: string[]): Promise<Output>;
  /** Runs a shell command as the cluster's user, in the project directory. */
  shell(command: string): Promise<Output>;
  /** Runs etcdctl against the cluster's store, with the environment variables from `etcdctl.env`. */
  etcdctl(...args: string[]): Promise<Output>;
  /** Returns everything that `flotilla up` has printed so far. */
  readonly printed: () => string;
  /**
   * Stops the cluster, killing pods that take more than a second to exit, and returns the exit code of `flotilla up`.
   * Call `start` to restart the cluster with the same state.
   */
  stop(): Promise<number | null>;
  start(): Promise<void>;
}

const named = (prefix: string, count: number): { name: string }[] =>
  Array.from({ length: count }, (_, i) => ({ name: `${prefix}-${i + 1}` }));

function configOf(shape: ClusterShape): unknown {
  return {
    name: 'e2e',
    processes: shape.processes ?? 'separate',
    ports: 'auto',
    store: { members: named('store', shape.storeMembers ?? 3), tls: shape.storeTls ?? true },
    apiServers: named('apiserver', shape.apiServers ?? 2),
    schedulers: shape.schedulers ?? 2,
    controllers: shape.controllers ?? 2,
    kubelets: named('node', shape.kubelets ?? 3),
    runtime: shape.runtime ?? 'auto',
    dualStack: shape.dualStack ?? false,
    metricsPorts: shape.metricsPorts,
    electionTtlSeconds: shape.electionTtlSeconds ?? 5,
    nodes: { monitorGraceSeconds: shape.monitorGraceSeconds ?? 10, keepPods: shape.keepPods ?? false },
    ...(shape.registries !== undefined && { images: { registries: shape.registries } }),
  };
}

/** Starts a cluster with `flotilla up`, and waits until `running.json` reports it as ready. */
export async function startCluster(t: Teardown, shape: ClusterShape = {}): Promise<Cluster> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-e2e-'));
  const user = shape.keepsRoot === true ? {} : unprivilegedUser(flotillaCommand, shape.uid);
  const configFile = join(directory, 'e2e.yaml');
  const registries = shape.registries === undefined ? [] : ['--registries', shape.registries];
  const configFlags =
    shape.isDefault === true ? registries : ['--config', shape.config ? configFile : (shape.shipped ?? configFile)];
  const clusterName = shape.isDefault === true ? 'single' : (shape.shipped ?? 'e2e');
  writeFileSync(configFile, stringify(shape.config ?? configOf(shape)), { mode: 0o644 });
  give(directory, user);

  let supervisor: ChildProcess | undefined;
  let printed = '';
  const env = { ...process.env, HOME: directory, KUBECONFIG: '', ETCDCTL_API: '3' };
  let base: string | undefined;
  const stateDirectory = (): string =>
    join((base ??= stateBaseOfProject(directory, { ...env, ...shape.env })), clusterName);
  const running = (): RunningFile =>
    JSON.parse(readFileSync(join(stateDirectory(), 'running.json'), 'utf8')) as RunningFile;
  const runningIfReadable = (): RunningFile | undefined => {
    try {
      return running();
    } catch (error) {
      // `running.json` does not exist yet, or was left truncated by a crash.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT' || error instanceof SyntaxError) return undefined;
      throw error;
    }
  };
  /** The supervisor may be a child of the command, so any process ID except that of the last start counts. */
  const isReady = (formerPid: number | undefined): boolean => {
    const status = supervisor?.exitCode ?? supervisor?.signalCode;
    if (status !== null) throw new Error(`flotilla up ended before the cluster was ready (${status}):\n${printed}`);
    const current = runningIfReadable();
    return current?.ready === true && current.pid !== formerPid;
  };
  const start = async (): Promise<void> => {
    const formerPid = runningIfReadable()?.pid;
    shape.onSpawn?.();
    const apply = shape.apply === undefined ? [] : ['--apply', shape.apply];
    const child = spawn(shape.node ?? process.execPath, [flotillaCommand, 'up', ...configFlags, ...apply], {
      ...user,
      cwd: directory,
      env: { ...env, ...shape.env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    supervisor = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        printed += text;
        shape.onPrinted?.(text);
      });
    }
    await until('the cluster is ready', () => isReady(formerPid) || printed, { equals: true });
  };
  const stop = async (): Promise<number | null> => {
    if (!supervisor || supervisor.exitCode !== null || supervisor.signalCode !== null) return null;
    const ended = once(supervisor, 'exit');
    interruptAndKillPods(supervisor);
    await ended;
    return supervisor.exitCode;
  };
  const run = (command: string, args: readonly string[]): Promise<Output> =>
    runCommand(command, args, { ...user, cwd: directory, env });
  const pidOf = (name: string): number => {
    const pid = running().processes.find((one) => one.name === name)?.pid;
    if (pid === undefined) throw new Error(`${name} does not run`);
    return pid;
  };

  t.teardown(async () => {
    await stop();
    for (const path of [base ?? [], directory].flat()) rmSync(path, { recursive: true, force: true });
  });
  await start();
  const state = stateDirectory();
  const kubeconfig = join(state, 'kubeconfig');
  env.KUBECONFIG = kubeconfig;

  const inNamespace = (namespace: string, flags: readonly string[]): Cluster => ({
    directory,
    state,
    kubeconfig,
    namespace,
    async createNamespace(name) {
      const { code, stderr } = await run('kubectl', ['create', 'namespace', name]);
      if (code !== 0) throw new Error(`kubectl create namespace: ${stderr}`);
      // Wait for the default ServiceAccount, because the API server rejects pods in the namespace until it exists.
      const hasAccount = async (): Promise<boolean> =>
        (await run('kubectl', ['get', 'serviceaccount', 'default', '-n', name])).code === 0;
      await until(`${name} has its default ServiceAccount`, hasAccount);
      return inNamespace(name, ['-n', name]);
    },
    get store() {
      return storeAccess(running());
    },
    running,
    pidOf,
    kill: (name, signal = 'SIGKILL') => void process.kill(pidOf(name), signal),
    untilBack: (name, oldPid) =>
      until(`${name} is back`, () => {
        const one = running().processes.find((process) => process.name === name);
        return one?.pid !== undefined && one.pid !== oldPid && one.state === 'ready';
      }),
    kubectl: (...args) => run('kubectl', [...flags, ...args]),
    async kubectlJson(...args) {
      const { code, stdout, stderr } = await run('kubectl', [...flags, ...args, '-o', 'json']);
      if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
      return JSON.parse(stdout) as unknown;
    },
    flotilla: (...args) => run(process.execPath, [flotillaCommand, ...args]),
    etcdctl: (...args) => run('sh', ['-c', '. "$0" && exec etcdctl "$@"', join(state, 'etcdctl.env'), ...args]),
    shell: (command) => run('sh', ['-c', command]),
    printed: () => printed,
    stop,
    start,
  });
  return inNamespace('default', []);
}

/** Sends Ctrl-C to `flotilla up`, and a second one as soon as it prints that it is waiting for pods. */
export function interruptAndKillPods(supervisor: ChildProcess): void {
  supervisor.stdout?.on('data', (chunk: Buffer | string) => {
    if (chunk.includes('press Ctrl-C again')) supervisor.kill('SIGINT');
  });
  supervisor.kill('SIGINT');
}

function storeAccess({ storeEndpoints, storeCredential }: RunningFile): StoreAccess {
  const { authority, certificate, key } = storeCredential;
  const tls = { ca: readFileSync(authority), cert: readFileSync(certificate), key: readFileSync(key) };
  return { endpoints: storeEndpoints, tls };
}

export interface RunOptions {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly uid?: number;
  readonly gid?: number;
  /** The text to write to the command's standard input. Default: empty. */
  readonly input?: string;
}

/** Runs a command until it exits, and returns its exit code and output. */
export async function runCommand(
  command: string,
  args: readonly string[],
  { input = '', ...options }: RunOptions = {},
): Promise<Output> {
  const child = spawn(command, args, { ...options, stdio: ['pipe', 'pipe', 'pipe'] });
  // Ignore write errors, because a quick command may exit before its input has been written.
  child.stdin.on('error', () => child.stdin.destroy()).end(input);
  let stdout = '';
  let stderr = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const [code] = (await once(child, 'close')) as [number | null];
  return { code: code ?? -1, stdout, stderr };
}
