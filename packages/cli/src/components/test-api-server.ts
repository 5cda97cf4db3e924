/**
 * `flotilla envtest`: programs that stand in for those which the envtest package of controller-runtime starts. Without
 * flags it prints their directory; with flags it is their kube-apiserver. It takes the flags that envtest gives, which
 * are kube-apiserver's.
 *
 * An API server alone ends no namespace. This one does, and `FLOTILLA_CONTROLLERS` adds more. They work through a
 * second API server on the same store, because the certificate of the first one is signed by an authority that only the
 * test knows. Many suites delete no namespace, so when the namespace controller is the only controller, it starts at
 * its first use.
 */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { apiServerOptionTable, apiServerOptions, startApiServer } from '@flotilla/apiserver';
import {
  type EndStep,
  type Logger,
  OperatingError,
  type OptionTable,
  endAll,
  markHandled,
  messageOf,
  parseOptions,
} from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { unknownControllers } from '@flotilla/controllers';
import { CompactedError, createEtcdClient } from '@flotilla/etcd-client';
import { drawTokens } from '../embedded/callers.ts';
import { startWorkers } from '../embedded/workers.ts';
import { logLevelOf, logLevelOption } from './common-options.ts';
import type { Component } from './component.ts';
import { untilNamespaceChanges } from './namespace-change.ts';

/** `kube-apiserver`, `etcd` and `kubectl`. */
const directory = fileURLToPath(new URL('../../envtest/', import.meta.url));

const options = {
  ...apiServerOptionTable,
  'cert-dir': {
    kind: 'string',
    placeholder: 'DIR',
    help: 'Where apiserver.crt and apiserver.key lie, unless the flags --tls-… name others',
  },
  'allow-privileged': { kind: 'boolean', default: true, help: 'Privileged containers are always allowed here' },
  'log-level': logLevelOption,
} as const satisfies OptionTable;

const dayMs = 86_400_000;

export const testApiServerComponent: Component = {
  options,
  commands: { '': () => Promise.resolve(directory) },
  async start({ argv, env, logger: loggerOf }) {
    const flags = parseOptions(options, { argv, env });
    if (!flags['allow-privileged']) {
      throw new OperatingError('INVALID_OPTIONS', '--allow-privileged=false is not supported: leave it out');
    }
    const workers = workersFor(env['FLOTILLA_CONTROLLERS'] ?? '');
    const logger = loggerOf(logLevelOf(flags['log-level']));
    const inCertDir = (name: string): string | undefined => flags['cert-dir'] && join(flags['cert-dir'], name);
    const serverOptions = await apiServerOptions({
      ...flags,
      'tls-cert-file': flags['tls-cert-file'] ?? inCertDir('apiserver.crt'),
      'tls-private-key-file': flags['tls-private-key-file'] ?? inCertDir('apiserver.key'),
    });
    const server = await startApiServer({ ...serverOptions, logger });
    const endings: EndStep[] = [() => server.close()];
    const closing = new AbortController();
    // The tests do not wait for these components.
    const starting = untilNeeded(workers, serverOptions, closing.signal).then(() =>
      startBeside(serverOptions, { ...workers, logger, endLater: (end) => endings.unshift(end) }),
    );
    const failed = starting.then(
      () => server.stopped,
      (error: unknown) => {
        if (closing.signal.aborted) return server.stopped;
        throw new OperatingError('COMPONENT_FAILED', `the controllers did not start: ${messageOf(error)}`, {
          cause: error,
        });
      },
    );
    markHandled(failed);
    return {
      stopped: Promise.race([server.stopped, failed]),
      async close() {
        closing.abort();
        // `stopped` reports a failed start.
        await Promise.allSettled([starting]);
        await endAll(endings);
      },
    };
  },
};

interface ChosenWorkers {
  readonly controllers: readonly string[];
  readonly nodes: number;
}

/** Short names for the controllers that users ask for most. */
const shortWords: Readonly<Record<string, readonly string[]>> = {
  all: ['*'],
  gc: ['garbagecollector'],
  deployment: ['deployment', 'replicaset'],
  // This controller removes the taint that each new node has.
  nodes: ['nodelifecycle'],
};

const simulatedNodes = 3;

/** @param words of `FLOTILLA_CONTROLLERS`: names of controllers, `gc`, `nodes`, `all` */
function workersFor(words: string): ChosenWorkers {
  const given = words.split(',').flatMap((word) => word.trim() || []);
  const controllers = ['namespace', ...given.flatMap((word) => shortWords[word] ?? [word])];
  const unknown = unknownControllers(controllers);
  if (unknown.length > 0) {
    const known = `it takes all, ${Object.keys(shortWords).slice(1).join(', ')} and the names that --controllers takes`;
    throw new OperatingError('INVALID_OPTIONS', `FLOTILLA_CONTROLLERS: there is no ${unknown.join(', no ')}; ${known}`);
  }
  return {
    controllers,
    nodes: given.some((word) => word === 'all' || word === 'nodes') ? simulatedNodes : 0,
  };
}

type ServerOptions = Awaited<ReturnType<typeof apiServerOptions>>;

async function untilNeeded(
  { controllers }: ChosenWorkers,
  { etcdServers, etcdTls }: ServerOptions,
  signal: AbortSignal,
): Promise<void> {
  if (controllers.length > 1) return;
  const store = createEtcdClient({ endpoints: etcdServers, ...(etcdTls && { tls: etcdTls }) });
  try {
    await untilNamespaceChanges(store, signal);
  } catch (error) {
    // The controller lists all namespaces, so it finds any change that the watch missed.
    if (!(error instanceof CompactedError)) throw error;
  } finally {
    store.close();
  }
}

interface BesideOptions extends ChosenWorkers {
  readonly logger: Logger;
  readonly endLater: (end: EndStep) => void;
}

async function startBeside(
  { etcdServers, etcdTls, encryption, serviceClusterIpRange }: ServerOptions,
  { controllers, nodes, logger, endLater }: BesideOptions,
): Promise<void> {
  const nowMs = Date.now();
  const own = await makeCertificate({
    subject: { commonName: 'flotilla' },
    purpose: { type: 'self-signed-server', hosts: ['localhost', '127.0.0.1'] },
    notBefore: new Date(nowMs - dayMs),
    notAfter: new Date(nowMs + 30 * dayMs),
  });
  const tokens = drawTokens();
  const server = await startApiServer({
    etcdServers,
    etcdTls,
    encryption,
    serviceClusterIpRange,
    securePort: 0,
    tlsCert: own.certificate,
    tlsKey: own.key,
    tokenFile: { path: 'the tokens of the controllers', text: tokens.file },
    admissionPlugins: { enabled: [], disabled: ['ServiceAccount'] },
    logger,
  });
  endLater(() => server.close());
  const url = `https://${server.address}`;
  const workers = await startWorkers({ server: url, authority: own.certificate, tokens, controllers, nodes });
  endLater(() => workers.close());
}
