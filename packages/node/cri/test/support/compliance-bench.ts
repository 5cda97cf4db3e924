/**
 * Contains the fixtures of the suite in `compliance.ts`: the runtime under test, functions that create pods and
 * containers, and functions that wait for them.
 */
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { errorCodeOf, type DialTarget } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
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
  /** Opens a fresh runtime, with a directory for logs. */
  open(): Promise<OpenedRuntime>;
  /** Returns a command line that runs the given shell script. */
  shell(program: string): readonly string[];
  /** Returns a command line that listens on the port at the pod's IP address, and sends `hello` to each client. */
  greeter(port: number): readonly string[];
  /** A non-root user that containers can run as. Undefined if containers can run only as the runtime's own user. */
  readonly otherUser: { readonly uid: number; readonly gid: number } | undefined;
  /** True if each container has its own filesystem, PID namespace and capabilities. */
  readonly isolates: boolean;
  /**
   * The image for test containers, which must contain the programs that `shell` and `greeter` use. Default: no image,
   * so containers run the host's programs.
   */
  readonly image?: string;
  /**
   * The maximum size of a log file. Default: 10 MiB. A runtime that does not write the logs itself may briefly exceed
   * 10 MiB, and sets a higher value.
   */
  readonly logFileMaxBytes?: number;
  /**
   * True if the runtime may set a container's reason to `OOMKilled` some time after it has reported the exit. Default:
   * false.
   */
  readonly reportsOomLate?: boolean;
}

export interface OpenedRuntime {
  readonly node: NodeRuntime;
  readonly logDirectory: string;
  /** Opens a new runtime on the state directory of `node`, which must have been closed. */
  reopen(): Promise<NodeRuntime>;
  /** Closes the runtime and removes everything that the test has created. */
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
      // Each sandbox of the same pod needs a different attempt number.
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

/** Waits until a container's log contains `text`, and returns all lines of the log. */
export async function logHolds({ runtime }: Bench, containerId: string, text: string): Promise<readonly string[]> {
  const { status } = await runtime.containerStatus({ container_id: containerId });
  return until(async () => {
    const entries = (await readFile(status.log_path, 'utf8')).trimEnd().split('\n');
    const lines = entries.map((entry) => entry.split(' ').slice(3).join(' '));
    return lines.some((line) => line.includes(text)) && lines;
  });
}

/** Connects to a server, retrying until it listens, and returns the text that it sends. */
export async function greeting(node: NodeRuntime, target: DialTarget): Promise<string> {
  const read = async () => ({ answer: await text(await node.dial(target)) });
  const { answer } = await until(read, { retryOn: (error) => errorCodeOf(error) === 'ECONNREFUSED' });
  return answer.trim();
}

/** A shell script that prints `waiting` repeatedly until it has read a line from stdin, and then echoes that line. */
export const echoScript =
  '(while :; do echo waiting; sleep 0.1; done) & read -r line; kill -9 $!; wait; echo "heard $line"';

/**
 * Sends a line to an attached `echoScript`. After each chunk, yields all output so far, without the `waiting` lines.
 * The line is sent only after the first output has arrived, because containerd connects an attached client's stdin
 * before its stdout and would lose an early reply.
 */
export async function* echoesOf(visitor: ConnectedProgram, line: string): AsyncGenerator<string, void> {
  let output = '';
  for await (const chunk of visitor.stdout) {
    if (output === '') visitor.stdin?.write(line);
    output += String(chunk);
    yield output.replace(/^(waiting\n)+/, '');
  }
}
