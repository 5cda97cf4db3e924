/**
 * Implements `flotilla envtest`, a replacement for the kube-apiserver that controller-runtime's envtest starts. It
 * accepts the flags that envtest passes.
 *
 * An API server alone never finishes deleting a namespace, so this command also runs the namespace controller, plus any
 * controllers named in `FLOTILLA_CONTROLLERS`. The controllers run as an ephemeral cluster with a second API server on
 * the same store, because only the test knows the CA of the first API server. Many test suites never delete a
 * namespace, so if the namespace controller is the only one, it is started only when it is first needed.
 */
import { join } from 'node:path';
import { namespaces } from '@flotilla/api';
import {
  type Logger,
  OperatingError,
  type OptionTable,
  type OptionValues,
  endAll,
  markHandled,
  errorMessageOf,
} from '@flotilla/base';
import { daemon as apiServer } from '@flotilla/cluster/apiserver';
import { type Daemon, daemonMain } from '@flotilla/base/daemon';
import {
  type EphemeralCluster,
  type EphemeralClusterOptions,
  startEphemeralCluster,
} from '@flotilla/cluster/ephemeral';
import { openStoreClient } from '@flotilla/cluster/observe';
import { unknownControllers } from '@flotilla/controllers';
import { CompactedError, type EtcdClient, prefixRange } from '@flotilla/store-client';

const table = {
  ...apiServer.flags,
  'cert-dir': {
    kind: 'string',
    placeholder: 'DIR',
    help: 'Directory of apiserver.crt and apiserver.key, unless --tls-cert-file and --tls-private-key-file are set',
  },
  'allow-privileged': { kind: 'boolean', default: true, help: 'Privileged containers are always allowed' },
} as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  async start(flags, context) {
    if (!flags['allow-privileged']) {
      throw new OperatingError('INVALID_OPTIONS', '--allow-privileged=false is not supported: leave it out');
    }
    const enabled = enabledComponents(context.env['FLOTILLA_CONTROLLERS'] ?? '');
    const inCertDir = (name: string): string | undefined => flags['cert-dir'] && join(flags['cert-dir'], name);
    const serving = {
      'tls-cert-file': flags['tls-cert-file'] ?? inCertDir('apiserver.crt'),
      'tls-private-key-file': flags['tls-private-key-file'] ?? inCertDir('apiserver.key'),
    };
    const server = await apiServer.start({ ...flags, ...serving }, context);
    const closing = new AbortController();
    // The controllers start in the background, so that the tests do not have to wait for them.
    const starting = startWhenNeeded(flags, { ...enabled, logger: context.logger('warn'), signal: closing.signal });
    const stopped = Promise.race([server.stopped, starting.then((cluster) => cluster?.failed ?? server.stopped)]);
    markHandled(stopped);
    return {
      stopped,
      async close() {
        closing.abort();
        // A failed start is ignored here, because `stopped` reports it.
        const [result] = await Promise.allSettled([starting]);
        await endAll([() => (result.status === 'fulfilled' ? result.value?.close() : undefined), () => server.close()]);
      },
    };
  },
};

type Enabled = Pick<EphemeralClusterOptions, 'controllers' | 'nodes'>;

/** Short names that `FLOTILLA_CONTROLLERS` accepts for the most commonly requested controllers. */
const aliases: Readonly<Record<string, readonly string[]>> = {
  all: ['*'],
  gc: ['garbagecollector'],
  deployment: ['deployment', 'replicaset'],
  // Simulated nodes need the node lifecycle controller, because it removes the taint that every new node has.
  nodes: ['nodelifecycle'],
};

const simulatedNodes = 3;

/**
 * Returns the controllers and the number of simulated nodes to start.
 * @param words the value of `FLOTILLA_CONTROLLERS`: a comma-separated list of controller names and aliases such as
 *   `gc`, `nodes` and `all`
 */
function enabledComponents(words: string): Enabled {
  const given = words.split(',').flatMap((word) => word.trim() || []);
  const controllers = ['namespace', ...given.flatMap((word) => aliases[word] ?? [word])];
  const unknown = unknownControllers(controllers);
  if (unknown.length > 0) {
    const known = `it takes all, ${Object.keys(aliases).slice(1).join(', ')} and the names that --controllers takes`;
    throw new OperatingError('INVALID_OPTIONS', `FLOTILLA_CONTROLLERS: there is no ${unknown.join(', no ')}; ${known}`);
  }
  return {
    controllers,
    nodes: given.some((word) => word === 'all' || word === 'nodes') ? simulatedNodes : 0,
  };
}

/**
 * Starts the controllers and simulated nodes. If only the namespace controller is enabled, first waits until a
 * namespace changes. Resolves to undefined if the signal is aborted before that.
 * @throws OperatingError `COMPONENT_FAILED` if the controllers fail to start
 */
async function startWhenNeeded(
  flags: OptionValues<typeof table>,
  { signal, ...options }: Enabled & { readonly logger: Logger; readonly signal: AbortSignal },
): Promise<EphemeralCluster | undefined> {
  const {
    'etcd-servers': endpoints,
    'etcd-cafile': authority,
    'etcd-certfile': certificate,
    'etcd-keyfile': key,
  } = flags;
  const tls = authority === undefined ? undefined : { authority, certificate, key };
  try {
    if (options.controllers.length === 1) {
      const store = openStoreClient({ endpoints, tls });
      await untilNamespaceChanges(store, signal).finally(() => store.close());
    }
    return await startEphemeralCluster({
      ...options,
      store: { type: 'external', endpoints, tls },
      apiServer: {
        'encryption-provider-config': flags['encryption-provider-config'],
        'service-cluster-ip-range': flags['service-cluster-ip-range'],
        'disable-admission-plugins': ['ServiceAccount'],
      },
    });
  } catch (cause) {
    if (signal.aborted) return undefined;
    throw new OperatingError('COMPONENT_FAILED', `the controllers did not start: ${errorMessageOf(cause)}`, { cause });
  }
}

/**
 * Resolves as soon as some namespace might be terminating, which is assumed of any namespace that was modified after
 * its creation. It checks only key versions in the store, because the values may be encrypted. Rejects when the signal
 * is aborted.
 */
export async function untilNamespaceChanges(store: EtcdClient, signal: AbortSignal): Promise<void> {
  const range = prefixRange(namespaces.resource.storagePrefix);
  const { header, kvs } = await store.kv.range({ ...range, keysOnly: true }, { signal });
  if (kvs.some(({ version }) => version > 1)) return;
  try {
    for await (const batch of store.watch({ ...range, startRevision: header.revision + 1, signal })) {
      if (batch.type === 'events' && batch.events.some(({ kv }) => kv.version > 1)) return;
    }
  } catch (error) {
    // If the watch has missed changes because of compaction, resolve anyway. The namespace controller lists all
    // namespaces when it starts, so it finds those changes.
    if (!(error instanceof CompactedError)) throw error;
  }
  signal.throwIfAborted();
}

export const main = daemonMain('envtest', daemon);
