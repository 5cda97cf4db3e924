/**
 * Sends the node's heartbeat by renewing its Lease in kube-node-lease every quarter of the Lease's duration. While the
 * main thread is too busy, a worker thread renews the Lease instead, until the process is considered hung. The same
 * thread also renews leader election leases. Each renewal also reports in an annotation whether the kubelet is starved
 * of CPU time.
 */
import { type Lease, type Node, leases, microTimestamp, starvationAnnotation } from '@flotilla/api';
import { type ApiClient, isConflict, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import {
  type BackupRenewal,
  type GrpcAccess,
  type ProcessorReport,
  formatStarvation,
  startBackupRenewal,
  startProcessorMeter,
} from '@flotilla/api-client/renewal';
import { type Clock, type Logger, errorMessageOf, repeat, timeoutSignal, untilSharedMoment } from '@flotilla/base';

export interface NodeLeaseOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /**
   * Returns the current Node, which owns the Lease. Each renewal updates the owner reference, because the Lease would
   * be garbage collected if it pointed to a deleted Node.
   */
  node(): Node | undefined;
  readonly durationSeconds: number;
  /**
   * Returns the API server's address and the current credential, for the thread that renews the Lease while the main
   * thread is busy. Default: no such thread is used.
   */
  readonly threadAccess?: (() => GrpcAccess) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export const nodeLeaseNamespace = 'kube-node-lease';

/**
 * The delay before a failed renewal is retried. It is short, so that one lost response does not let the Lease expire.
 */
const failurePauseMs = 500;

/** Renews the lease until the signal is aborted. */
export async function keepNodeLease(options: NodeLeaseOptions, signal: AbortSignal): Promise<void> {
  const { clock, logger, durationSeconds, nodeName } = options;
  const periodMs = (durationSeconds * 1000) / 4;
  const backoff = Math.min(failurePauseMs, periodMs);
  const meter = startProcessorMeter(clock);
  let held: Lease | undefined;
  let backup: BackupRenewal | undefined;
  let isFirst = true;
  const round = async (): Promise<{ delayMs: number } | 'stop'> => {
    const sentMs = clock.monotonicMs();
    const dueMs = sentMs + untilSharedMoment(clock, periodMs);
    try {
      held = await renew(options, { held, processor: meter.read(), signal });
    } catch (error) {
      if (signal.aborted) return 'stop';
      // A conflict means that the renewal thread or another writer has updated the Lease. In that case, read the Lease
      // again and retry without a delay.
      const wasStale = held !== undefined && isConflict(error);
      held = undefined;
      if (wasStale) return await round();
      if (isConflict(error)) return { delayMs: backoff };
      throw error;
    }
    const ageMs = clock.monotonicMs() - sentMs;
    if (isFirst) backup = renewWhileBusy(options, ageMs);
    else backup?.renewed(ageMs);
    isFirst = false;
    return { delayMs: Math.max(0, dueMs - clock.monotonicMs()) };
  };
  const warning = { logger, message: 'the node lease was not renewed', fields: { node: nodeName } };
  await repeat(round, { clock, signal, periodMs, backoff, warning });
  backup?.close();
  meter.close();
}

/** The time that a stopping kubelet waits for the API server to extend the Lease. */
const extendTimeoutMs = 3_000;

/**
 * Renews the Lease one last time, for `durationSeconds`, so that the node's pods are not evicted while the kubelet
 * restarts. The next kubelet's first renewal restores the usual duration. Call this function after `keepNodeLease` has
 * ended. A failure is only logged, because the kubelet must also be able to stop without an API server.
 */
export async function extendLeaseForRestart(
  options: Pick<NodeLeaseOptions, 'client' | 'nodeName' | 'durationSeconds' | 'clock' | 'logger'>,
): Promise<void> {
  const { client, nodeName: name, durationSeconds, clock, logger } = options;
  const spec = { leaseDurationSeconds: durationSeconds, renewTime: microTimestamp(clock.wallMs()) };
  const patch = { type: 'application/merge-patch+json', body: { spec } } as const;
  try {
    const signal = timeoutSignal(extendTimeoutMs);
    await client.resource(leases).patch({ namespace: nodeLeaseNamespace, name }, patch, { signal });
  } catch (error) {
    logger.warn('failed to extend the node lease, so a slow restart may get the pods evicted', {
      reason: errorMessageOf(error),
    });
  }
}

/**
 * Starts the backup renewal, which renews the Lease from a worker thread while the main thread is busy. Returns
 * undefined if no thread is configured.
 * @param ageMs the time since the last renewal was sent
 */
function renewWhileBusy(options: NodeLeaseOptions, ageMs: number): BackupRenewal | undefined {
  const { nodeName: name, durationSeconds, threadAccess, logger } = options;
  if (!threadAccess) return undefined;
  const lease = { type: 'object', namespace: nodeLeaseNamespace, name, fieldManager: 'kubelet' } as const;
  return startBackupRenewal({ lease, ttlMs: durationSeconds * 1000, ageMs, servers: () => [threadAccess()], logger });
}

interface Renewal {
  readonly held: Lease | undefined;
  readonly processor: ProcessorReport | undefined;
  readonly signal: AbortSignal;
}

async function renew(options: NodeLeaseOptions, { held, processor, signal }: Renewal): Promise<Lease> {
  const resource = options.client.resource(leases);
  const known = held ?? (await read(options, signal));
  const lease = renewed(options, known, processor);
  if (known) return resource.update(lease, { signal });
  // AlreadyExists means that an earlier attempt created the Lease but its response was lost, so update the Lease
  // instead.
  const created = await unlessAlreadyExists(resource.create(lease, { signal }));
  return created ?? resource.update(renewed(options, await read(options, signal), processor), { signal });
}

async function read({ client, nodeName }: NodeLeaseOptions, signal: AbortSignal): Promise<Lease | undefined> {
  return await unlessNotFound(
    client.resource(leases).get({ namespace: nodeLeaseNamespace, name: nodeName }, { signal }),
  );
}

function renewed(options: NodeLeaseOptions, known: Lease | undefined, processor: ProcessorReport | undefined): Lease {
  const { nodeName: name, durationSeconds, clock } = options;
  const uid = options.node()?.metadata.uid ?? '';
  const owner = { apiVersion: 'v1', kind: 'Node', name, uid };
  const { annotations: before = {}, ...metadata } = known?.metadata ?? { name, namespace: nodeLeaseNamespace };
  const { [starvationAnnotation]: _, ...others } = before;
  const starvation = formatStarvation(processor);
  const annotations = { ...others, ...(starvation !== undefined && { [starvationAnnotation]: starvation }) };
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { ...metadata, ...(Object.keys(annotations).length > 0 && { annotations }), ownerReferences: [owner] },
    spec: {
      ...known?.spec,
      holderIdentity: name,
      leaseDurationSeconds: durationSeconds,
      renewTime: microTimestamp(clock.wallMs()),
    },
  };
}
