/**
 * Launches one planned component, either as a supervised child process or inside the current process, as its plan
 * specifies.
 */
import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import {
  type Clock,
  type LogLevel,
  type Logger,
  OperatingError,
  type Randomness,
  createLogger,
  errorMessageOf,
  poll,
} from '@flotilla/base';
import { findTool } from '@flotilla/linux';
import {
  type Acceptor,
  type ProcessControl,
  type ProcessEvent,
  type ProcessState,
  daemonArguments,
  sizedEnvironment,
  startSupervisedProcess,
} from '@flotilla/base/daemon';
import type { ComponentInstance } from '../manager/component-manager.ts';
import {
  type AnyComponent,
  type ComponentContext,
  type Shared,
  type Started,
  startComponent,
} from '../manager/component.ts';
import { type Catalog, loadComponent } from '../plan/catalog.ts';
import type { ComponentPlan } from '../plan/planning.ts';
import { packageFiles } from '../package-files.ts';

export interface Instance extends ComponentInstance, Pick<Started, 'outputs' | 'shared' | 'renewed' | 'followAddons'> {
  readonly pid: number | undefined;
  readonly state: ProcessState;
  readonly restarts: number;
  /** Controls the component's child process. Absent for a component that runs in the current process. */
  readonly control?: ProcessControl;
  /** Passes incoming connections to the component. Undefined while the component is not ready. */
  readonly acceptor: Acceptor | undefined;
}

export interface LaunchContext extends Pick<ComponentContext, 'onProblem' | 'acceptorOf' | 'setDemand'> {
  /** The catalog from which the component's code is loaded. */
  readonly catalog: Catalog<never>;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly env: ComponentContext['env'];
  /** The logger for components that have no log file. */
  readonly logger: Logger;
  readonly shared: Shared;
  /** Whether a process that exits is restarted. */
  readonly restart: boolean;
  /** Whether a component whose start fails is started again. */
  readonly retriesStart: boolean;
  /** Called when a daemon becomes ready or exits. It is not called for components that are not daemons. */
  readonly onEvent: (event: ProcessEvent) => void;
  /** Called when an in-process component fails after it has started. Such a component is never restarted. */
  readonly onFailure: (error: OperatingError) => void;
}

export function launch(plan: ComponentPlan, context: LaunchContext): Instance {
  return plan.placement === 'process' ? launchProcess(plan, context) : launchInProcess(plan, context);
}

function launchProcess(plan: ComponentPlan, context: LaunchContext): Instance {
  const { name, kind, options, argv, enter, logFile = devNull } = plan;
  const daemon = [process.execPath, packageFiles.command, ...daemonArguments(kind, options), ...argv];
  const [command = '', ...args] = enter ? [findTool('nsenter') ?? 'nsenter', ...enter, ...daemon] : daemon;
  const spec = { name, command, args, env: sizedEnvironment(kind, daemonEnvironment(kind, context.env)), logFile };
  return startSupervisedProcess({ ...context, spec });
}

/**
 * The kinds of daemons that need public root certificates, because they call registries, webhooks or token issuers. All
 * other daemons trust only the cluster's CAs.
 */
const needsRootCertificates: ReadonlySet<string> = new Set(['apiserver', 'kubelet', 'control-plane', 'agent']);

/**
 * Returns the environment for a daemon's process. A daemon that needs no public root certificates is configured to load
 * them through OpenSSL from an empty file, so that it starts faster.
 *
 * Otherwise Node reads the certificates in `NODE_EXTRA_CA_CERTS` at startup, and its 150 bundled ones at the first use
 * of TLS, even if they are not needed. Both take longer than the rest of Node's startup.
 */
export function daemonEnvironment(kind: string, env: LaunchContext['env']): LaunchContext['env'] {
  if (needsRootCertificates.has(kind)) return env;
  const given = env['NODE_OPTIONS'] ?? '';
  // Keep a `--use-…-ca` option that the user has set, because Node refuses to start with two of them.
  const options = /--use[-_]\w+[-_]ca\b/.test(given) ? given : `${given} --use-openssl-ca`.trim();
  return { ...env, NODE_EXTRA_CA_CERTS: undefined, NODE_OPTIONS: options, SSL_CERT_FILE: devNull };
}

function launchInProcess(plan: ComponentPlan, context: LaunchContext): Instance {
  const { name, kind, isDaemon, logFile } = plan;
  const { env, clock, shared, onProblem, acceptorOf, setDemand } = context;
  const fd = logFile === undefined ? undefined : openSync(logFile, 'a', 0o600);
  const logger = (level: LogLevel = 'info'): Logger =>
    fd === undefined ? context.logger.child({ source: name }) : createLogger({ component: name, level, fd });
  const componentContext = { env, clock, logger, logFile, shared, onProblem, acceptorOf, setDemand };
  const closing = new AbortController();
  const starting = loadComponent(context.catalog, kind).then(start);
  let started: Started | undefined;
  let state: ProcessState = 'starting';
  const acceptor: Acceptor = {
    ping: () => Promise.resolve(true),
    accept: (socket, limits) => Promise.resolve(started?.accept?.(socket, limits) ?? false),
  };

  function start(component: AnyComponent): Promise<Started> {
    let failure: { readonly error: unknown } | undefined;
    const attempt = async (): Promise<Started | undefined> => {
      if (failure && closing.signal.aborted) throw failure.error;
      try {
        const running = await startComponent(component, plan, componentContext);
        if (failure) onProblem?.(undefined);
        return running;
      } catch (error) {
        if (!context.retriesStart) throw error;
        failure = { error };
        onProblem?.(`${name} can't start: ${errorMessageOf(error)}`);
        logger().warn('a component failed to start; retrying', { name, reason: errorMessageOf(error) });
        return undefined;
      }
    };
    const interval = { initialMs: 200, maxMs: 5_000 };
    return poll(attempt, { clock, interval, randomness: context.randomness, wakeSignals: [closing.signal] });
  }

  async function untilReady(): Promise<void> {
    try {
      started = await starting;
      started.stopped?.catch((cause: unknown) => {
        context.onFailure(
          new OperatingError('COMPONENT_FAILED', `${name} stopped: ${errorMessageOf(cause)}`, { cause }),
        );
      });
      await started.ready;
    } catch (cause) {
      if (!isDaemon || !(cause instanceof OperatingError)) throw cause;
      throw new OperatingError('COMPONENT_FAILED', `${name}: ${cause.message}`, { cause });
    }
    if (state !== 'starting') return;
    state = 'ready';
    if (isDaemon) context.onEvent({ type: 'ready', name, restarts: 0 });
  }

  async function closeOnceStarted(): Promise<void> {
    // A start error is ignored here because the `ready` promise already reports it.
    await Promise.allSettled([starting]);
    await started?.close?.();
    if (fd !== undefined) closeSync(fd);
  }

  return {
    ready: untilReady(),
    pid: process.pid,
    restarts: 0,
    get state() {
      return state;
    },
    get acceptor() {
      return state === 'ready' ? acceptor : undefined;
    },
    get outputs() {
      return started?.outputs;
    },
    get renewed() {
      return started?.renewed;
    },
    get followAddons() {
      return started?.followAddons;
    },
    get shared() {
      return started?.shared;
    },
    close(graceMs) {
      state = 'stopped';
      closing.abort();
      onProblem?.(undefined);
      if (started) return closeOnceStarted();
      // A component's startup cannot be interrupted. If it outlasts the grace period, stop waiting; the component is
      // closed as soon as it has started.
      return new Promise((resolve, reject) => {
        const timer = clock.after(graceMs, resolve);
        void closeOnceStarted()
          .then(resolve, reject)
          .finally(() => timer.cancel());
      });
    },
  };
}
