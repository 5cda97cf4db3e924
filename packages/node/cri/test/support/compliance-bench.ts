/**
 * The fixtures of the suite in `compliance.ts`: a runtime under test, its pods and containers, and functions that wait
 * for them.
 */
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { errorCodeOf, type DialTarget } from '@flotilla/base';
import type {
  ConnectedProgram,
  ContainerConfig,
  ContainerState,
  NodeRuntime,
  PodSandboxConfig,
  RuntimeService,
} from '@flotilla/cri';

export interface ComplianceOptions {
  register(sentence: string, run: () => Promise<void>): void;
  /** A fresh runtime and a directory for logs. */
  open(): Promise<OpenedRuntime>;
  /** A command that runs this shell script. */
  shell(program: string): readonly string[];
  /** A command that listens on a port of its pod's address and sends `hello` to whoever connects. */
  greeter(port: number): readonly string[];
  /** A non-root uid that containers can run as. Undefined if there is only the runtime's own. */
  readonly otherUser: { readonly uid: number; readonly gid: number } | undefined;
  /** True if containers have their own file system, pids and capabilities. */
  readonly isolates: boolean;
  /** The image of containers, whose programs `shell` and `greeter` name. Default: none, and the machine's programs run. */
  readonly image?: string;
  /**
   * Maximum size of a log file. Default: 10 MiB. A runtime that does not write the logs itself may exceed it briefly.
   */
  readonly logFileMaxBytes?: number;
  /** True if a container's reason may become `OOMKilled` only after its exit. Default: false. */
  readonly reportsOomLate?: boolean;
}

export interface OpenedRuntime {
  readonly node: NodeRuntime;
  readonly logDirectory: string;
  /** Opens another runtime on the state that `node` left when it was closed. */
  reopen(): Promise<NodeRuntime>;
  /** Cleans up everything. */
  close(): Promise<void>;
}

export interface Bench {
  readonly opened: OpenedRuntime;
  readonly runtime: RuntimeService;
  readonly logDirectory: string;
  readonly sandboxConfig: PodSandboxConfig;
  runPod(): Promise<string>;
  create(sandboxId: string, program: string, more?: Partial<ContainerConfig>): Promise<string>;
  stateOf(containerId: string): Promise<ContainerState>;
  /** Resolves when the container has exited. */
  ended(containerId: string): Promise<void>;
}

export function createBench(options: ComplianceOptions, opened: OpenedRuntime): Bench {
  const { logDirectory, node } = opened;
  const runtime = node.containers;
  const sandboxConfig: PodSandboxConfig = {
    metadata: { name: 'pod', uid: 'uid-of-the-pod', namespace: 'default', attempt: 0 },
    hostname: 'pod',
    log_directory: logDirectory,
    port_mappings: [],
    labels: { app: 'compliance' },
    annotations: { note: 'kept' },
  };
  let attempts = 0;
  const stateOf = async (id: string): Promise<ContainerState> =>
    (await runtime.containerStatus({ container_id: id })).status.state;
  return {
    opened,
    runtime,
    logDirectory,
    sandboxConfig,
    stateOf,
    async runPod() {
      // Two sandboxes of a pod differ in their attempt.
      const metadata = { ...sandboxConfig.metadata, attempt: attempts++ };
      return (await runtime.runPodSandbox({ config: { ...sandboxConfig, metadata } })).pod_sandbox_id;
    },
    async create(sandboxId, program, more = {}) {
      const config = { ...containerConfig(options, program), ...more };
      const request = { pod_sandbox_id: sandboxId, config, sandbox_config: sandboxConfig };
      return (await runtime.createContainer(request)).container_id;
    },
    async ended(id) {
      const controller = new AbortController();
      try {
        const events = runtime.getContainerEvents({ signal: controller.signal })[Symbol.asyncIterator]();
        while ((await stateOf(id)) !== 'CONTAINER_EXITED') await events.next();
      } finally {
        controller.abort();
      }
    },
  };
}

export function containerConfig({ shell, image = 'none' }: ComplianceOptions, program: string): ContainerConfig {
  return {
    metadata: { name: 'main', attempt: 0 },
    image: { image },
    command: shell(program),
    args: [],
    working_dir: '',
    envs: [{ key: 'COLOUR', value: 'blue' }],
    mounts: [],
    labels: {},
    annotations: {},
    log_path: 'main/0.log',
  };
}

/** The lines of a running container, once it has written `text`. */
export async function logHolds({ runtime }: Bench, containerId: string, text: string): Promise<readonly string[]> {
  const { status } = await runtime.containerStatus({ container_id: containerId });
  return until(async () => {
    const entries = (await readFile(status.log_path, 'utf8')).trimEnd().split('\n');
    const lines = entries.map((entry) => entry.split(' ').slice(3).join(' '));
    return lines.some((line) => line.includes(text)) && lines;
  });
}

/** Returns the first bytes of a server, once it listens. */
export function greeting(node: NodeRuntime, target: DialTarget): Promise<string> {
  return until(async () => {
    try {
      return (await text(await node.dial(target))).trim();
    } catch (error) {
      if (errorCodeOf(error) === 'ECONNREFUSED') return false;
      throw error;
    }
  });
}

/** Polls until `probe` returns a value, for changes that cause no event. */
export async function until<T>(probe: () => Promise<T | undefined | false>): Promise<T> {
  for (;;) {
    const result = await probe();
    if (result !== undefined && result !== false) return result;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

/** A script that calls out until it has read a line, and then repeats that line. */
export const echoScript =
  '(while :; do echo waiting; sleep 0.1; done) & read -r line; kill -9 $!; wait; echo "heard $line"';

/**
 * Sends a line to `echoScript`, and yields all output so far without its calls. containerd connects a visitor's input before its
 * output and would lose an early answer, so the line is sent when the first call has arrived.
 */
export async function* echoesOf(visitor: ConnectedProgram, line: string): AsyncGenerator<string, void> {
  let output = '';
  for await (const chunk of visitor.stdout) {
    if (output === '') visitor.stdin?.write(line);
    output += String(chunk);
    yield output.replace(/^(waiting\n)+/, '');
  }
}
