/** Gives the package `backup` what is particular to a server: its clients, its snapshot and its keys. */
import { join } from 'node:path';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import type { BackupHost, BackupSession } from '@flotilla/backup';
import { readMachineRecord, adminKubeconfig } from '@flotilla/cluster';
import type { MachineContext } from '../context.ts';
import { machinePorts } from '../spec.ts';
import { publishStatusReport } from '../trust/objects.ts';
import { packMembers } from './archive.ts';
import { type ServerStore, snapshotCluster, withScratch } from './cluster-snapshot.ts';

export type ServerSession = MachineContext & BackupSession;
type Server = MachineContext & ServerStore & Pick<BackupSession, 'server'>;

export function createBackupHost({ state, isDatastore }: Pick<Server, 'state' | 'isDatastore'>): BackupHost {
  return {
    withClusterArchive: (session, details, use) =>
      withScratch(join(state.snapshots, 'for-repository'), async (directory) => {
        const members = await snapshotCluster({ ...session, state, isDatastore }, directory, details);
        await use(() => packMembers(members));
      }),
    publishStatus: publishStatusReport,
  };
}

/**
 * Adds an API client with the administrator's credentials to `context`, and calls `use` with the resulting backup
 * session.
 */
export async function withApiClient<T>(context: Server, use: (session: ServerSession) => Promise<T>): Promise<T> {
  const loaded = await loadKubeconfig(adminKubeconfig(context.state));
  const record = readMachineRecord(context.state);
  // The kubeconfig points to the virtual address, if there is one. The server's own address is used instead, so that a
  // backup is not interrupted when the virtual address moves to another server.
  const hasVirtual = record?.settings.virtualAddress !== undefined;
  const apiAccess = hasVirtual ? { ...loaded, server: `https://${record.address}:${machinePorts.api}` } : loaded;
  const api = createApiClient({ ...apiAccess, transport: 'rest' });
  return await use({ ...context, api, apiAccess, host: createBackupHost(context) }).finally(() => api.close());
}
