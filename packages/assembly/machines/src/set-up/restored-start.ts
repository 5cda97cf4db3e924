/** Contains the steps that are specific to `flotilla restore`, and are not shared with `init`. */
import { join } from 'node:path';
import { configMaps, nodeIdentityPlace, nodes } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { type MachineRecord, waitUntil, writeMachineRecord } from '@flotilla/cluster';
import { blockUncoveredClaims } from '@flotilla/volumes';
import { type OpenedBackup, installKeys, snapshotName } from '../snapshots/backup-file.ts';
import { createStore, revokeRestoredCandidates } from '../snapshots/new-store.ts';
import { withClients } from '../clients/clients.ts';
import type { MachineContext } from '../context.ts';
import { ownMember, resumedCluster } from '../supervisor/read-spec.ts';
import type { MachineService } from '../supervisor/service.ts';
import { beginGeneration } from '../trust/generation.ts';
import type { RestoreSteps } from './request.ts';

export async function startRestored(
  backup: OpenedBackup,
  record: MachineRecord,
  context: MachineContext & { readonly service: MachineService },
  steps?: RestoreSteps,
): Promise<void> {
  const { state, clock, service, report } = context;
  // This is recorded first, so that a machine whose restore was killed never founds an empty store.
  writeMachineRecord(state, { ...record, initialCluster: resumedCluster(record) });
  await installKeys(backup, state);
  await beginGeneration(state, clock.wallMs());
  await createStore(join(backup.directory, snapshotName), {
    directory: state.store(record.nodeName),
    datastoreRevision: backup.datastoreRevision,
    ...ownMember(record),
  });
  report(`restored revision ${backup.datastoreRevision ?? backup.revision} of ${backup.takenAt}`);
  await steps?.beforeStart?.();
  await service.start();
  // This comes first because the kubelet can't take over the old node's pods before the name is free.
  await waitUntil(context, () =>
    withClients(context, record, ({ api }) => blockUncoveredClaims({ ...context, api })).then(() => undefined),
  );
  await waitUntil(context, () => freeName(backup, record, context).then(() => undefined));
  await waitUntil(context, () => freeElections(backup, record, context).then(() => undefined));
  await steps?.afterStart();
}

function freeElections({ revision }: OpenedBackup, record: MachineRecord, context: MachineContext): Promise<void> {
  return withClients(context, record, async ({ store }) => {
    if (store) await revokeRestoredCandidates(store.etcd, revision, context.signal);
  });
}

/**
 * Deletes the restored Node and node identity that have this machine's name, so that this machine can replace the old
 * one. This revokes the old machine's key.
 */
function freeName({ revision }: OpenedBackup, record: MachineRecord, context: MachineContext): Promise<void> {
  const place = nodeIdentityPlace(record.nodeName);
  return withClients(context, record, async ({ api }) => {
    const { uid, resourceVersion } = (await unlessNotFound(api.resource(configMaps).get(place)))?.metadata ?? {};
    if (uid === undefined || Number(resourceVersion) > revision) return;
    await unlessNotFound(api.resource(nodes).delete({ name: record.nodeName }));
    await unlessNotFound(api.resource(configMaps).delete(place, { preconditions: { uid } }));
  });
}
