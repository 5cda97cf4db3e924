/** The daemon `flotilla ingress`: the ingress controller with its workers, or one of those workers. */
import { getPriority, setPriority } from 'node:os';
import {
  OperatingError,
  type OptionTable,
  type OptionValues,
  endAll,
  errorMessageOf,
  systemRandomness,
  readResourceLimits,
} from '@flotilla/base';
import { type IngressOptions, startIngress } from './start.ts';
import { ingressOptions } from './options.ts';
import { createSocketFactory } from '@flotilla/linux';
import {
  type Daemon,
  type DaemonContext,
  type StartedDaemon,
  daemonArguments,
  daemonMain,
  parseLogLevel,
  startSupervisedProcess,
  tuneForServer,
} from '@flotilla/base/daemon';
import { clientFlags, startWithClient } from '@flotilla/api-client/daemon';
import { listenForPods } from './daemon/listen-for-pods.ts';
import { type IngressWorkers, createIngressWorkers } from './daemon/workers.ts';
import { withSuspects } from '@flotilla/network';

/**
 * The default limit on the number of ingress controller processes. Each keeps its own caches and watches, so one
 * process per core would be wasteful on a large machine.
 */
const defaultMaxProcesses = 8;
/**
 * The `nice` value that the ingress controller and its workers get once the controller has been under heavy load. It
 * gives them about a tenth of the CPU weight of a normal process.
 */
const busyNiceness = 10;

const table = {
  ...ingressOptions,
  'max-processes': {
    kind: 'integer',
    min: 1,
    max: 256,
    help: `The most processes that serve connections under load. Default: one for each core, up to ${defaultMaxProcesses}`,
  },
  'pod-network': {
    kind: 'list',
    placeholder: 'ARG',
    help: "The arguments with which nsenter enters a network that has routes to the pods. Default: this machine's has",
  },
  'pod-network-address': {
    kind: 'string',
    placeholder: 'IP',
    help: 'An address in --pod-network at which pods reach Ingresses',
  },
  worker: {
    kind: 'boolean',
    default: false,
    help: 'Only serve the connections that the parent process passes on; a busy controller starts such workers itself',
  },
  ...clientFlags,
} as const satisfies OptionTable;

type Flags = OptionValues<typeof table>;

export const daemon: Daemon<typeof table> = {
  flags: table,
  tuneProcess: tuneForServer,
  start(flags, context) {
    const { clock } = context;
    const logger = context.logger(parseLogLevel(flags['log-level']));
    const { kubeconfig } = flags;
    const clientOptions = { kubeconfig, transport: flags['api-transport'], fieldManager: 'ingress-controller' };
    return startWithClient(clientOptions, (client) =>
      withSuspects({ isEnabled: flags['probe-nodes'], client, clock, logger }, (suspects) =>
        startController(flags, context, { client, suspects, logger }),
      ),
    );
  },
};

export const main = daemonMain('ingress', daemon);

async function startController(
  flags: Flags,
  context: DaemonContext,
  common: Pick<IngressOptions, 'client' | 'suspects' | 'logger'>,
): Promise<StartedDaemon> {
  const { worker: isWorker, 'pod-network': enter = [], 'pod-network-address': host } = flags;
  const { logger } = common;
  const localhostPorts = localhostPortsOf(flags);
  const network = enter.length > 0 ? createSocketFactory(enter) : undefined;
  const workers = isWorker ? undefined : createWorkers(flags, context, logger);
  const controller = await startIngress({
    ...common,
    address: flags.address,
    httpPort: flags['http-port'],
    httpsPort: flags['https-port'],
    localhostPorts,
    publishService: flags['publish-service'],
    ...(network && { network }),
    ...(network &&
      host !== undefined && {
        listenForPods: (accept) => listenForPods(accept, { network, host, localhostPorts, logger }),
      }),
    handOver: workers?.handOver,
    isWorker,
  });
  const close = () => endAll([() => controller.close(), () => workers?.close(), () => network?.close()]);
  if (!isWorker) return { stopped: controller.stopped, close };
  return {
    stopped: controller.stopped,
    close,
    ready: controller.serving,
    accept: (socket, { isTls = false }) => controller.accept(socket, isTls ? 'https' : 'http'),
  };
}

/** @throws OperatingError `INVALID_OPTIONS` if only one of the two ports is given */
function localhostPortsOf(flags: Flags): IngressOptions['localhostPorts'] {
  const { 'localhost-http-port': http, 'localhost-https-port': https } = flags;
  if (http !== undefined && https !== undefined) return { http, https };
  if (http === undefined && https === undefined) return undefined;
  throw new OperatingError('INVALID_OPTIONS', 'give both --localhost-http-port and --localhost-https-port, or neither');
}

function createWorkers(flags: Flags, { env, clock }: DaemonContext, logger: IngressOptions['logger']): IngressWorkers {
  const args = [...process.argv.slice(1, 2), ...daemonArguments('ingress', { ...flags, worker: true })];
  return createIngressWorkers({
    maxWorkers: (flags['max-processes'] ?? Math.min(Math.ceil(readResourceLimits().cores), defaultMaxProcesses)) - 1,
    startWorker: (name) =>
      startSupervisedProcess({
        spec: { name, command: process.execPath, args, env, logFile: undefined },
        retriesStart: true,
        onEvent(event) {
          if (event.type === 'ready') logger.info('a worker is ready', { name });
          else logger.warn('a worker has exited; restarting it', { name, how: event.how });
        },
        clock,
        randomness: systemRandomness,
      }),
    // Lower this process's priority, so that the API server and the kubelet take precedence over ingress traffic when
    // all cores are busy. Worker processes inherit the priority.
    onBusy() {
      try {
        if (getPriority() < busyNiceness) setPriority(busyNiceness);
      } catch (error) {
        logger.debug('failed to lower the priority of the process', { reason: errorMessageOf(error) });
      }
    },
    cpuMs() {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1000;
    },
    clock,
    logger,
  });
}
