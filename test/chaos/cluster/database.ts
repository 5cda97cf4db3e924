/**
 * A real PostgreSQL that commits rows throughout a chaos run. Its pod records each committed row, and each start on an
 * empty volume, in ledger files. These files are not on any test host's disk, so they survive every fault.
 */
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { findLostWrites } from '../../../packages/cli/dist/chaos/verify.js';
import { kubectlOn, namespace } from '../../e2e/machines/web-workload.ts';
import { postgresImageName, postgresStatefulSet, psqlArgs } from '../../e2e/workloads/postgres.ts';
import type { Fleet } from './fleet.ts';
import { instanceCommand } from './instances.ts';

export const databaseClaim = 'data-pg-0';

const start = '[ -e "$PGDATA/PG_VERSION" ] || echo "$NODE" >>/ledger/empty-starts; exec /entrypoint';

/**
 * A shell script that inserts one row per second and logs each commit in a ledger file that survives every fault. Each
 * row is a random id, so a row that was committed only on a duplicate instance or a stale copy of the volume is later
 * detected as missing.
 */
const writer = `while sleep 1; do
  id=$(cat /proc/sys/kernel/random/uuid)
  psql -q -h 127.0.0.1 -c "create table if not exists rows (id text); insert into rows values ('$id')" 2>/dev/null && echo $id >>/ledger/rows
done & exec "$@"`;

/**
 * Returns the acknowledged rows that the database lacks.
 * @param mayBeLost the rows that were acknowledged after the last backup of a disk that was then destroyed
 */
export function lostRows(
  acknowledged: readonly string[],
  { stored, mayBeLost }: { readonly stored: ReadonlySet<string>; readonly mayBeLost: ReadonlySet<string> },
): readonly string[] {
  const rows = acknowledged.map((name, index) => ({ name, revision: index + 1 }));
  return findLostWrites(rows, [...stored, ...mayBeLost]).map(
    ({ name, revision }) => `row ${revision} of ${rows.length} (${name}) is missing`,
  );
}

export class Database {
  readonly #fleet: Fleet;
  readonly #place: { readonly namespace: string; readonly name: string };
  readonly #ledger: string;
  readonly #mayBeLost = new Set<string>();

  constructor(fleet: Fleet, place = { namespace, name: 'pg' }) {
    this.#place = place;
    this.#fleet = fleet;
    this.#ledger = join(fleet.hosts.directory, `ledger-${place.namespace}`);
    mkdirSync(this.#ledger);
    chmodSync(this.#ledger, 0o777);
    for (const name of ['rows', 'empty-starts']) writeFileSync(join(this.#ledger, name), '');
  }

  /**
   * Returns the manifest of the PostgreSQL StatefulSet. Its pod is stopped during a backup, so that the backup is
   * consistent.
   */
  manifest(): object {
    const env = [
      { name: 'POD', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
      { name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } },
    ];
    const volumeMounts = [{ name: 'ledger', mountPath: '/ledger' }];
    const set = postgresStatefulSet(this.#place.name, {
      claimAnnotations: { 'flotilla.dev/backup-stop-pods': 'true' },
    });
    const { template } = set.spec;
    const containers = [
      ...template.spec.containers.map((server) => ({
        ...server,
        command: ['sh', '-c', start],
        env,
        volumeMounts: [...server.volumeMounts, ...volumeMounts],
      })),
      {
        name: 'writer',
        image: postgresImageName,
        command: ['sh', '-c', writer, 'sh', ...instanceCommand],
        env,
        volumeMounts,
      },
    ];
    const volumes = [{ name: 'ledger', hostPath: { path: this.#ledger, type: 'Directory' } }];
    const spec = { containers, volumes, terminationGracePeriodSeconds: 3 };
    return { ...set, spec: { ...set.spec, template: { ...template, spec } } };
  }

  /** The ids of all rows that the database has acknowledged so far, oldest first. */
  acknowledged(): readonly string[] {
    return this.#readLedger('rows');
  }

  /** Accepts the loss of the rows that were acknowledged after the first `keptCount`. Call it while the database is down. */
  rollBackTo(keptCount: number): void {
    for (const id of this.acknowledged().slice(keptCount)) this.#mayBeLost.add(id);
  }

  /**
   * Waits for the next commit, and then compares the database with the ledger file that lists all acknowledged rows.
   */
  async lostRows(): Promise<readonly string[]> {
    await this.awaitCommit();
    return lostRows(this.acknowledged(), { stored: new Set(await this.readRows()), mayBeLost: this.#mayBeLost });
  }

  async awaitCommit(): Promise<void> {
    const before = this.acknowledged().length;
    await until('PostgreSQL commits a row', () => this.acknowledged().length > before, { pauseMs: 200 });
  }

  async readRows(): Promise<readonly string[]> {
    const kubectl = kubectlOn(this.#fleet.machine('a').host, this.#place.namespace);
    return (await kubectl(...psqlArgs(`${this.#place.name}-0`, 'select id from rows'))).split('\n');
  }

  /** Returns one violation for each time that PostgreSQL started on an empty volume, except for its first start. */
  emptyStarts(): readonly string[] {
    return this.#readLedger('empty-starts')
      .slice(1)
      .map((node) => `PostgreSQL started without its data on ${node}`);
  }

  /** Returns the lines of a ledger file, without a last line that is still being written. */
  #readLedger(name: string): readonly string[] {
    return readFileSync(join(this.#ledger, name), 'utf8').split('\n').slice(0, -1);
  }
}
