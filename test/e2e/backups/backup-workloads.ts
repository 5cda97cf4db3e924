/**
 * This file defines the workloads of the backup test: the example manifests ("recipes") from docs/guides/backups.md,
 * and small workloads whose backup hooks the test controls.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import { postgresImage } from '../workloads/postgres.ts';
import { programEntries } from '../workloads/program-entries.ts';

const appImage = 'my-app:1';

/** A shell script that inserts numbered rows into a SQLite database until it is stopped. */
const sqliteWriter = `trap exit TERM INT; cd /data
sqlite3 app.db 'pragma journal_mode = wal; create table if not exists rows (n integer primary key)'
while true; do sqlite3 -cmd '.timeout 60000' app.db 'insert into rows values (null)'; sleep 0.5; done`;

/**
 * Writes one image archive with the two images that the example manifests in docs/guides/backups.md use, and returns
 * its path.
 */
export async function writeRecipeImages(directory: string): Promise<string> {
  const postgres = await postgresImage();
  const layers = [...postgres.layers, await packTar(programEntries('/usr/bin/sqlite3'))];
  // Like many images, this one starts as root and then changes its user, so hooks run as root.
  const config = {
    Entrypoint: ['/bin/sh', '-c', 'exec su -s /bin/sh postgres -c "$0"', sqliteWriter],
    Env: ['PATH=/bin:/usr/bin'],
  };
  const archive = join(directory, 'images.tar');
  await writeImageArchive(archive, [
    { ...postgres, name: 'docker.io/library/postgres:17' },
    { name: `docker.io/library/${appImage}`, layers, config },
  ]);
  return archive;
}

/**
 * Returns the YAML code blocks of docs/guides/backups.md as one multi-document manifest, together with the Secret that
 * they refer to.
 */
export function readRecipes(): string {
  const text = readFileSync(new URL('../../../docs/guides/backups.md', import.meta.url), 'utf8');
  const secret = '{apiVersion: v1, kind: Secret, metadata: {name: postgres}, stringData: {password: unused}}\n';
  return [secret, ...[...text.matchAll(/^```yaml\n([^]*?)^```/gm)].map(([, yaml]) => yaml)].join('---\n');
}

export function claimManifest(name: string, annotations: Readonly<Record<string, string>> = {}): object {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } };
  return { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name, annotations }, spec };
}

/**
 * Pod annotations that define a pre-backup and a post-backup hook. Each hook appends a line to `/tmp/hooks`. The
 * pre-backup hook fails while `/tmp/fail` exists.
 */
export const loggingHooks = {
  'pre.hook.backup.velero.io/command': '["sh", "-c", "echo pre >>/tmp/hooks; test ! -e /tmp/fail"]',
  'post.hook.backup.velero.io/command': '["sh", "-c", "echo post >>/tmp/hooks"]',
};

/**
 * Returns a StatefulSet with one sleeping pod, `NAME-0`. The pod prefers the worker `w`, and mounts each claim at
 * `/CLAIM`.
 */
export function idleWorkload(name: string, claims: readonly string[], annotations: object = {}): object {
  const labels = { app: name };
  const container = {
    name: 'main',
    image: appImage,
    command: ['/bin/sh', '-c', 'trap exit TERM; sleep 9999 & wait'],
    volumeMounts: claims.map((claim) => ({ name: claim, mountPath: `/${claim}` })),
  };
  const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['w'] }] };
  const spec = {
    containers: [container],
    volumes: claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } })),
    affinity: { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } },
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels, annotations }, spec } },
  };
}
