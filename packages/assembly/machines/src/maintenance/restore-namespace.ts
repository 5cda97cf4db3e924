/** Runs `flotilla backup restore-namespace` on a server, and reads a namespace's objects from a backup of the store. */
import { join } from 'node:path';
import type { KubeObject } from '@flotilla/api';
import { type NamespaceOutcome, type NamespaceRestore, restoreNamespaceContents } from '@flotilla/backup';
import { encryptionFile } from '@flotilla/cluster';
import { readSnapshotEntries } from '@flotilla/store-server';
import type { MachineContext } from '../context.ts';
import { unpackMembers } from '../snapshots/archive.ts';
import { openBackup, snapshotName } from '../snapshots/backup-file.ts';
import { withScratch } from '../snapshots/cluster-snapshot.ts';
import { withSession } from './backup.ts';

export function restoreNamespace(request: NamespaceRestore, context: MachineContext): Promise<NamespaceOutcome> {
  return withSession(context, (session) =>
    restoreNamespaceContents(session, request, (archive, title) =>
      withScratch(join(context.state.snapshots, `backup-${process.pid}`), async (directory) => {
        await openBackup({ id: title, title, unpack: (into) => unpackMembers(archive, into) }, directory);
        return await readObjects(directory, request.namespace);
      }),
    ),
  );
}

async function readObjects(directory: string, namespace: string): Promise<readonly KubeObject[]> {
  const { decodeStoredObjects } = await import('@flotilla/apiserver/stored-objects');
  const entries = await readSnapshotEntries(join(directory, snapshotName), {
    directory: join(directory, 'state'),
    selects: (key) =>
      key === `/registry/namespaces/${namespace}` ||
      key.startsWith('/registry/persistentvolumes/') ||
      (key.startsWith('/registry/') && key.split('/').slice(3).at(-2) === namespace),
  });
  return await decodeStoredObjects(entries, join(directory, 'pki', encryptionFile));
}
