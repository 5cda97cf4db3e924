/**
 * The node's heartbeat: its Lease in kube-node-lease, renewed every quarter of its duration. While the main thread is too busy for
 * that, the thread that renews leaders' leases does it, until the process counts as hung. A renewal also says whether the kubelet is
 * starved of CPU time.
 */
import { leases, microTimestamp, type Lease, type Node } from '@flotilla/api';
import { isAlreadyExists, isConflict, isNotFound, type ApiClient } from '@flotilla/api-client';
import {
  type BackupRenewal,
  type GrpcAccess,
  type ProcessorReport,
  formatStarvation,
  startBackupRenewal,
  startProcessorMeter,
  starvationAnnotation,
} from '@flotilla/api-client/renewal';
import { errorMessageOf, sleep, untilSharedMoment, type Clock, type Logger } from '@flotilla/base';

export interface NodeLeaseOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The lease's owner. A lease whose owner was deleted is collected, so each renewal names the current Node. */
  node(): Node | undefined;
  readonly durationSeconds: number;
  /** Returns the API server and the present credential, for the renewal thread. Default: there is no thread. */
  readonly threadAccess?: (() => GrpcAccess) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export const nodeLeaseNamespace = 'kube-node-lease';

/** A renewal that failed is tried again this soon: the lease must not run out over one lost answer. */
const retryMs = 500;

/** Renews the lease until the signal is aborted. */
export async function keepNodeLease(options: NodeLeaseOptions, signal: AbortSignal): Promise<void> {
  const { clock, logger, durationSeconds, nodeName } = options;
  const periodMs = (durationSeconds * 1000) / 4;
  const meter = startProcessorMeter(clock);
  let held: Lease | undefined;
  let backup: BackupRenewal | undefined;
  let isFirst = true;
  while (!signal.aborted) {
    const sentMs = clock.monotonicMs();
    const dueMs = sentMs + untilSharedMoment(clock, periodMs);
    try {
      held = await renew(options, { held, processor: meter.read(), signal });
    } catch (error) {
      if (signal.aborted) break;
      // The renewal thread or someone else wrote it: read it again at once.
      const wasStale = held !== undefined && isConflict(error);
      held = undefined;
      if (!isConflict(error))
        logger.warn('the node lease was not renewed', { node: nodeName, reason: errorMessageOf(error) });
      if (!wasStale) await sleep(clock, Math.min(retryMs, periodMs), signal);
      continue;
    }
    const ageMs = clock.monotonicMs() - sentMs;
    if (isFirst) backup = renewWhileBusy(options, ageMs);
    else backup?.renewed(ageMs);
    isFirst = false;
    await sleep(clock, Math.max(0, dueMs - clock.monotonicMs()), signal);
  }
  backup?.close();
  meter.close();
}

/** @param ageMs how long ago the last renewal was sent */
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
  try {
    return await resource.create(lease, { signal });
  } catch (error) {
    // Created by an attempt whose answer was lost.
    if (!isAlreadyExists(error)) throw error;
    return resource.update(renewed(options, await read(options, signal), processor), { signal });
  }
}

async function read({ client, nodeName }: NodeLeaseOptions, signal: AbortSignal): Promise<Lease | undefined> {
  try {
    return await client.resource(leases).get({ namespace: nodeLeaseNamespace, name: nodeName }, { signal });
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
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
