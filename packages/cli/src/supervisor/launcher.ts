/** Runs the planned components of a cluster: each as a process of its own, or all in this one. */
import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { fileURLToPath } from 'node:url';
import {
  type Clock,
  type LogLevel,
  type Logger,
  OperatingError,
  type Randomness,
  type Running,
  createLogger,
  markHandled,
  messageOf,
} from '@flotilla/base';
import type { ComponentName } from '../components/component.ts';
import { loadComponent } from '../components/load-component.ts';
import type { RunningProcess } from '../state/running-file.ts';
import { type ProcessEvent, type SupervisedProcess, startSupervisedProcess } from './supervised-process.ts';

export interface PlannedComponent {
  /** Unique in the cluster. */
  readonly name: string;
  readonly component: ComponentName;
  readonly argv: readonly string[];
  readonly logFile: string;
  /**
   * The arguments of `nsenter`, if the component runs in other namespaces than this process. It then needs a process of
   * its own.
   */
  readonly enter?: readonly string[];
  /** `host:port` where it serves, if it does. */
  readonly serves?: string;
}

export interface Launcher {
  /** Resolves when it serves for the first time. @throws OperatingError `COMPONENT_FAILED` */
  start(planned: PlannedComponent): Promise<void>;
  readonly planned: readonly PlannedComponent[];
  readonly processes: readonly RunningProcess[];
  /** Rejects when a component has ended and will not be restarted. */
  readonly failed: Promise<never>;
  /** Stops the components of each stage together, stage after stage. */
  close(stages: readonly StopStage[]): Promise<void>;
}

export interface StopStage {
  readonly components: readonly ComponentName[];
  /**
   * Components that still run after this time are killed, milliseconds. A stage that needs less leaves the rest to the
   * next ones.
   */
  readonly graceMs: number;
}

export interface LauncherOptions {
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly onEvent: (event: ProcessEvent) => void;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Whether a process that has ended is started again. */
  readonly restart: boolean;
}

const command = fileURLToPath(new URL('../../bin/flotilla.js', import.meta.url));

function stoppedBefore({ name }: PlannedComponent): OperatingError {
  return new OperatingError('COMPONENT_STOPPED', `${name} was not started: the cluster is stopping`);
}

/**
 * These components call outside servers: registries, webhooks, issuers of tokens. The rest trusts only the cluster's
 * authorities.
 */
const callsOutside: ReadonlySet<ComponentName> = new Set(['apiserver', 'kubelet']);

/**
 * Node reads root certificates whether it needs them or not: those of `NODE_EXTRA_CA_CERTS` when it starts, and its own
 * 150 at the first use of TLS. Both take longer than the rest of its start. A component that needs none of them is told
 * to use OpenSSL's root certificates instead, from an empty file.
 */
export function environmentOf(component: ComponentName, env: LauncherOptions['env']): LauncherOptions['env'] {
  if (callsOutside.has(component)) return env;
  const given = env['NODE_OPTIONS'] ?? '';
  // Node refuses two choices of root certificates.
  const options = /--use[-_]\w+[-_]ca\b/.test(given) ? given : `${given} --use-openssl-ca`.trim();
  return { ...env, NODE_EXTRA_CA_CERTS: undefined, NODE_OPTIONS: options, SSL_CERT_FILE: devNull };
}

/** Runs each component in a process of its own, and restarts a process that ends. */
export function createProcessLauncher(options: LauncherOptions): Launcher {
  const entries: { planned: PlannedComponent; supervised: SupervisedProcess }[] = [];
  let closed = false;
  return {
    async start(planned) {
      if (closed) throw stoppedBefore(planned);
      const { name, component, argv, logFile, enter } = planned;
      const [program = '', ...args] = [
        ...(enter ? ['nsenter', ...enter] : []),
        process.execPath,
        command,
        component,
        ...argv,
      ];
      const spec = { name, command: program, args, env: environmentOf(component, options.env), logFile };
      const supervised = startSupervisedProcess({ ...options, spec });
      entries.push({ planned, supervised });
      await supervised.firstReady;
    },
    get planned() {
      return entries.map(({ planned }) => planned);
    },
    get processes() {
      return entries.map(({ planned: { name, component }, supervised: { pid, state, restarts } }) => ({
        name,
        component,
        pid,
        state,
        restarts,
      }));
    },
    failed: new Promise(() => undefined),
    async close(stages) {
      closed = true;
      let endMs = options.clock.monotonicMs();
      for (const { components, graceMs } of stages) {
        endMs += graceMs;
        const leftMs = Math.max(0, endMs - options.clock.monotonicMs());
        const members = entries.filter(({ planned }) => components.includes(planned.component));
        await Promise.all(members.map(({ supervised }) => supervised.close(leftMs)));
      }
    },
  };
}

/** Runs all components in this process, except those that need other namespaces. */
export function createMixedLauncher(options: LauncherOptions): Launcher {
  const [here, apart] = [createInProcessLauncher(options), createProcessLauncher(options)];
  return {
    start: (planned) => (planned.enter ? apart : here).start(planned),
    get planned() {
      return [...here.planned, ...apart.planned];
    },
    get processes() {
      return [...here.processes, ...apart.processes];
    },
    failed: here.failed,
    async close(stages) {
      // The components in processes of their own need those in this process, so they end first.
      await apart.close(stages);
      await here.close(stages);
    },
  };
}

interface InProcessEntry {
  readonly planned: PlannedComponent;
  readonly end: () => void;
  /** Absent while it starts. */
  running?: Running;
}

/** Nothing is restarted: a component that ends by itself stops the whole cluster. */
function createInProcessLauncher(options: LauncherOptions): Launcher {
  const entries: InProcessEntry[] = [];
  let fail: (error: Error) => void;
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  markHandled(failed);
  let closed = false;
  return {
    async start(planned) {
      if (closed) throw stoppedBefore(planned);
      const { name, component, argv, logFile } = planned;
      const log = openSync(logFile, 'a', 0o600);
      const entry: InProcessEntry = { planned, end: () => closeSync(log) };
      entries.push(entry);
      try {
        const { start } = await loadComponent(component);
        const logger = (level: LogLevel): Logger => createLogger({ component: name, level, fd: log });
        const running = await start({ argv, env: options.env, logger });
        entry.running = running;
        running.stopped.catch((error: unknown) => {
          fail(new OperatingError('COMPONENT_FAILED', `${name} stopped: ${messageOf(error)}`, { cause: error }));
        });
        await Promise.race([running.ready, failed]);
        options.onEvent({ type: 'ready', name, restarts: 0 });
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        throw new OperatingError('COMPONENT_FAILED', `${name}: ${error.message}`, { cause: error });
      }
    },
    get planned() {
      return entries.map(({ planned }) => planned);
    },
    get processes() {
      return entries.map(({ planned: { name, component }, running }) => ({
        name,
        component,
        pid: process.pid,
        state: running ? 'ready' : 'starting',
        restarts: 0,
      }));
    },
    failed,
    async close(stages) {
      closed = true;
      for (const { components } of stages) {
        const members = entries.filter(({ planned }) => components.includes(planned.component));
        await Promise.all(members.map(async ({ running }) => running?.close()));
        for (const { end } of members) end();
      }
    },
  };
}
