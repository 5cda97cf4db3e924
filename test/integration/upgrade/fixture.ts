/**
 * Reads the store's upgrade fixtures in test/support/fixtures. Each is an archive, and a JSON file with what the build
 * that wrote it has served:
 *
 *   store-COMMIT            a store of one member, its snapshot, and a store of three, from `make-fixture.ts`
 *   data-directory-NAME     one member whose log has several segments and was compacted
 *   refused-before-COMMIT   a member whose state is older than format 0; it has no JSON file
 */
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type StoreOptionValues, storeSettings, startStore } from '@flotilla/store-server';
import { connect } from '@flotilla/store-server/test/support/cluster';
import type { KeyRow } from '@flotilla/linearizability';
import { toKeyRow } from '@flotilla/simulator';
import { fromId, toId } from '@flotilla/wire';

/** The current version of the store's on-disk format, which covers all of its files. */
export const formatVersion = 2;

const fixtures = fileURLToPath(new URL('../../../test/support/fixtures/', import.meta.url));

/** Returns the names of the fixtures of one kind, such as `store-3678cf01`. */
export function listFixtures(kind: 'store' | 'data-directory'): readonly string[] {
  return readdirSync(fixtures).flatMap((file) => new RegExp(`^(${kind}-.+)\\.tar\\.gz$`).exec(file)?.[1] ?? []);
}

export function fixturePath(name: string, kind: 'tar.gz' | 'json'): string {
  return `${fixtures}${name}.${kind}`;
}

/** The contents of a data directory, as an etcd client sees them. */
export interface Contents {
  readonly revision: string;
  readonly compactRevision: string;
  /** The hash of all revisions, as returned by HashKV. */
  readonly hash: number;
  readonly rows: readonly KeyRow[];
  /** One entry for each lease: its ID, its granted TTL in seconds, and its attached keys. */
  readonly leases: readonly (readonly [id: string, ttlSeconds: string, keys: readonly string[]])[];
  readonly users: readonly string[];
  readonly roles: readonly string[];
}

export interface RecordedStore {
  /** The flags from which each member has derived its identity, by the member's name. */
  readonly flags: Readonly<Record<string, Partial<StoreOptionValues>>>;
  /** Each member's name and id. */
  readonly members: readonly string[];
  readonly contents: Contents;
}

/** The JSON file of a `store-COMMIT` fixture. The snapshot has the contents of `one`. */
export type RecordedStores = Readonly<Record<'one' | 'three', RecordedStore>>;

export type Client = ReturnType<typeof connect>;

/**
 * Returns the member's options for a fixture directory. They must not change, because the member and cluster IDs in the
 * fixtures were derived from them.
 */
function optionsOf(directory: string): Partial<StoreOptionValues> {
  const anyPort = ['http://127.0.0.1:0'];
  return {
    name: 'kept',
    'data-dir': directory,
    'listen-client-urls': anyPort,
    'advertise-client-urls': anyPort,
    'listen-peer-urls': anyPort,
    'initial-advertise-peer-urls': ['http://127.0.0.1:2380'],
    'snapshot-count': 40,
    'snapshot-catchup-entries': 150,
  };
}

/** Starts a store member on `directory`, calls `use` with a client, and then stops the member. */
export async function withMember<T>(directory: string, use: (client: Client) => Promise<T>): Promise<T> {
  const store = await startStore({ settings: storeSettings(optionsOf(directory)), segmentBytes: 8 * 1024 });
  try {
    await store.ready;
    const client = connect(new URL(store.clientUrls[0] ?? '').host);
    try {
      return await use(client);
    } finally {
      client.close();
    }
  } finally {
    await store.close();
  }
}

export async function readStoreContents({ kv, lease, auth, maintenance }: Client): Promise<Contents> {
  const { header, kvs } = await kv.Range({ key: Buffer.of(0), range_end: Buffer.of(0) });
  const { hash, compact_revision } = await maintenance.HashKV({});
  const { leases } = await lease.LeaseLeases({});
  const described = await Promise.all(
    leases.map(async ({ ID }) => {
      const id = toId(ID);
      const { grantedTTL, keys } = await lease.LeaseTimeToLive({ ID: fromId(id), keys: true });
      const names = keys.map((key) => Buffer.from(key).toString());
      return [id.toString(), grantedTTL.toString(), names] as const;
    }),
  );
  return {
    revision: header?.revision?.toString() ?? '',
    compactRevision: compact_revision.toString(),
    hash,
    rows: kvs.map(toKeyRow),
    leases: described.sort(([a], [b]) => (a < b ? -1 : 1)),
    users: (await auth.UserList({})).users,
    roles: (await auth.RoleList({})).roles,
  };
}

/** Like {@link readStoreContents}, but with a digest in place of each long value, and with the members. */
export async function describeStore(client: Client): Promise<Omit<RecordedStore, 'flags'>> {
  const contents = await readStoreContents(client);
  const shorten = (value: string): string =>
    value.length > 64 ? createHash('sha256').update(value).digest('hex') : value;
  const { members } = await client.cluster.MemberList({ linearizable: true });
  return {
    members: members.map(({ name, ID }) => `${name} ${ID?.toString()}`).sort(),
    contents: { ...contents, rows: contents.rows.map((row) => ({ ...row, value: shorten(row.value) })) },
  };
}
