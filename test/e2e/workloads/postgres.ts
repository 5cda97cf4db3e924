/**
 * A real PostgreSQL for tests of persistent data. This file builds an image from Debian's PostgreSQL binaries, and a
 * StatefulSet that runs the image on a PersistentVolumeClaim.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import {
  type LayerEntry,
  type RawImage,
  busyboxEntries,
  packTar,
  writeImageArchive,
} from '@flotilla/oci/test/support/image-bench';
import { postgresEntries, postgresVersion } from './program-entries.ts';

export const postgresImageName = 'localhost/postgres:test';

/** The path that the image declares as its VOLUME. The database is in the subdirectory `pgdata`, which is `$PGDATA`. */
export const postgresVolumePath = '/var/lib/postgresql/data';

/** The image prints this line when it finds no database in its volume and creates an empty one. */
export const emptyDatabaseLine = 'creating an empty database';

/**
 * The value of tap's `skip` option for tests that need the PostgreSQL image: a reason if PostgreSQL is not installed,
 * and otherwise false.
 */
export const postgresMissing = postgresVersion === undefined && 'needs postgresql';

/**
 * The image's entry point. Like that of the official image, it starts as root, creates a database if there is none, and
 * switches to the user `postgres`.
 */
const entryPoint = `#!/bin/sh
set -e
mkdir -p "$PGDATA"
chown postgres:postgres "$PGDATA"
chmod 700 "$PGDATA"
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  echo '${emptyDatabaseLine}'
  su postgres -c 'initdb --auth=trust --no-locale --encoding=UTF8 --wal-segsize=1 --no-sync && sync -f "$PGDATA"' >/dev/null
fi
exec su postgres -c 'exec postgres -k /tmp -c shared_buffers=16MB'
`;

/**
 * Builds an image with the PostgreSQL server, its usual clients, and all BusyBox commands. The environment is set up so
 * that the clients connect without any options.
 */
export async function postgresImage(): Promise<RawImage> {
  const clients = ['psql', 'pg_isready', 'pg_dump', 'pg_restore', 'pg_basebackup', 'pgbench'];
  const { bin, entries } = postgresEntries(...clients);
  const base = busyboxEntries();
  const links = execFileSync('busybox', ['--list'], { encoding: 'utf8' })
    .trim()
    .split('\n')
    .map((name): LayerEntry => ({ name: `bin/${name}`, type: 'symlink', linkname: 'busybox' }))
    .filter((link) => !base.some(({ name }) => name === link.name));
  const layer = await packTar([
    ...base,
    ...links,
    ...entries,
    { name: 'tmp/', mode: 0o1777 },
    { name: 'etc/passwd', text: 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\n' },
    { name: 'etc/group', text: 'root:x:0:\npostgres:x:999:\n' },
    { name: `${postgresVolumePath.slice(1)}/`, uid: 999, gid: 999, mode: 0o777 },
    { name: 'entrypoint', text: entryPoint, mode: 0o755 },
  ]);
  const config = {
    Entrypoint: ['/entrypoint'],
    Env: [`PATH=/bin:${bin}`, `PGDATA=${postgresVolumePath}/pgdata`, 'PGHOST=/tmp', 'PGUSER=postgres'],
    Volumes: { [postgresVolumePath]: {} },
    StopSignal: 'SIGINT',
  };
  return { name: postgresImageName, layers: [layer], config };
}

/** Writes the image into `directory` as an archive for `flotilla image load`, and returns the archive's path. */
export async function writePostgresArchive(directory: string): Promise<string> {
  const archive = join(directory, 'postgres.tar');
  await writeImageArchive(archive, [await postgresImage()]);
  return archive;
}

export interface PostgresOptions {
  /** The node that the scheduler should prefer for the pod. The pod may still move to another one. */
  readonly preferredNode?: string;
  readonly podAnnotations?: Readonly<Record<string, string>>;
  readonly claimAnnotations?: Readonly<Record<string, string>>;
}

/** Returns a StatefulSet with one pod, `NAME-0`, which has the label `app: NAME` and keeps its database in the claim `data-NAME-0`. */
export function postgresStatefulSet(name: string, options: PostgresOptions = {}) {
  const { preferredNode, podAnnotations, claimAnnotations } = options;
  const labels = { app: name };
  const container = {
    name: 'postgres',
    image: postgresImageName,
    // Use a startup probe, because a readiness probe would keep using CPU time for as long as the pod runs.
    startupProbe: { exec: { command: ['pg_isready'] }, periodSeconds: 2, timeoutSeconds: 30, failureThreshold: 300 },
    volumeMounts: [{ name: 'data', mountPath: postgresVolumePath }],
  };
  const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [preferredNode] }] };
  const nodeAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] };
  const template = {
    metadata: { labels, annotations: podAnnotations },
    spec: { containers: [container], affinity: preferredNode === undefined ? undefined : { nodeAffinity } },
  };
  const claim = {
    metadata: { name: 'data', annotations: claimAnnotations },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template, volumeClaimTemplates: [claim] },
  };
}

/**
 * Returns the kubectl arguments that run `sql` with psql in a PostgreSQL pod, and print the rows without headers or
 * padding.
 */
export function psqlArgs(pod: string, sql: string): string[] {
  return ['exec', pod, '--', 'psql', '--no-align', '--tuples-only', '--quiet', '--command', sql];
}
