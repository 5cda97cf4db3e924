/** Tests store members on a real disk that is full to the last byte. The tests need the right to mount a tmpfs. */
import { mkdtempSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type LogFields, type Logger, decodeUtf8 } from '@flotilla/base';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { type Store, storeSettings, startStore } from '@flotilla/store-server';
import { type TestClient, connect, planCluster, startMember } from '@flotilla/store-server/test/support/cluster';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import { type OpenDatabase, type RowChange, type ValueWriter, openDiskDatabase } from '@flotilla/mvcc';
import { connectService, kvService, openChannel, largestMessageBytes } from '@flotilla/wire';
import t from 'tap';
import { type SmallDisk, mountSmallDisk, needsMount } from '../../chaos/testbed/small-disk.ts';

const skip = needsMount();

t.test('a store member survives a full disk under write load, and loses no acknowledged write', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-small-disk-'));
  const disk = mountSmallDisk(directory);
  t.teardown(() => {
    disk.unmount();
    rmSync(directory, { recursive: true, force: true });
  });
  const [clientPort = 0, peerPort = 0] = await reservePorts(2);
  const peerUrl = `http://127.0.0.1:${peerPort}`;
  const target = `127.0.0.1:${clientPort}`;
  const settings = storeSettings({
    name: 'm',
    'data-dir': join(directory, 'm'),
    'listen-client-urls': [`http://${target}`],
    'advertise-client-urls': [`http://${target}`],
    'listen-peer-urls': [peerUrl],
    'initial-advertise-peer-urls': [peerUrl],
    'initial-cluster': `m=${peerUrl}`,
  });
  const start = async () => {
    const store = await startStore({ settings });
    store.stopped.catch((error: Error) => t.fail(`it stopped: ${error.message}`));
    await store.ready;
    const channel = openChannel({ target, maxReceiveBytes: largestMessageBytes });
    return { store, channel, kv: connectService(channel, kvService) };
  };
  const acknowledged = new Map<string, number>();
  const member = await start();
  for (let round = 1; round <= sized({ small: 1, full: 2 }); round++) {
    await disk.fill();
    let timedOut = 0;
    const write = async (writer: number): Promise<void> => {
      for (let i = 0; timedOut === 0; i++) {
        const key = `${writer}/${i % 100}`;
        const value = round * 1_000_000 + i;
        await member.kv.Put({ key: Buffer.from(key), value: Buffer.from(`${value}`.padEnd(2000)) }).then(
          () => acknowledged.set(key, value),
          (error: Error) => {
            t.match(error.message, /etcdserver: request timed out|there is no connection available/);
            timedOut++;
          },
        );
      }
    };
    await Promise.all(Array.from({ length: 8 }, (_, writer) => write(writer)));
    t.equal((await fetch(`http://${target}/readyz`)).status, 503);
    disk.empty();
    await member.kv.Put({ key: Buffer.from('room') });
    await until(async () => (await fetch(`http://${target}/readyz`)).status, { equals: 200 });
  }
  const check = async (kv: typeof member.kv): Promise<void> => {
    for (const [key, value] of acknowledged) {
      const { kvs } = await kv.Range({ key: Buffer.from(key) });
      const found = Number(Buffer.from(kvs[0]?.value ?? []).toString());
      if (!(found >= value)) t.fail(`${key} holds ${found}, ${value} was acknowledged`);
    }
  };
  t.ok(acknowledged.size > 0);
  await check(member.kv);
  member.channel.close();
  await member.store.close();
  const again = await start();
  await check(again.kv);
  again.channel.close();
  await again.store.close();
  await disk.fill();
  await t.rejects(startStore({ settings }), { message: /no room|no space left/ }, 'a start without room says so');
  disk.empty();
  const last = await start();
  await check(last.kv);
  last.channel.close();
  await last.store.close();
});

t.test(
  'the state database rejects all writes after LevelDB hits a full disk, and has all earlier data when it is reopened',
  { skip },
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-small-disk-'));
    const disk = mountSmallDisk(directory, 32);
    t.teardown(() => {
      disk.unmount();
      rmSync(directory, { recursive: true, force: true });
    });
    const place = { directory: join(directory, 'state'), createIfMissing: true };
    const rowsOf = (batch: number): RowChange[] =>
      Array.from({ length: 20 }, (_, i) => ({ key: Buffer.from(`${batch}/${i}`), value: Buffer.alloc(1000, 'v') }));
    const database = await openDiskDatabase(place);
    for (let batch = 0; batch < 5; batch++) await database.batch(rowsOf(batch), { sync: true });
    disk.fillAtOnce();
    await t.rejects(database.batch(rowsOf(5), { sync: true }), { code: 'STATE_SPENT', message: /free some space/ });
    disk.empty();
    // After one write has failed on a full disk, later writes must be rejected even if there is space again, because
    // LevelDB would accept them and then lose them.
    await t.rejects(database.batch(rowsOf(6), { sync: true }), { code: 'STATE_SPENT' });
    t.equal(database.get(Buffer.from('4/19'))?.length, 1000, 'it can be read');
    await database.close();
    disk.fillAtOnce();
    await t.rejects(openDiskDatabase(place), { code: 'STATE_DISK_FULL', message: /free some space/ });
    disk.empty();
    const again = await openDiskDatabase(place);
    await again.batch(rowsOf(6), { sync: true });
    for (const batch of [0, 1, 2, 3, 4, 6]) t.equal(again.get(Buffer.from(`${batch}/0`))?.length, 1000);
    await again.close();
  },
);

/**
 * The moment at which the test fills the disk: before a batch's values are written (`values`), after the values but
 * before the batch is written to LevelDB (`places`), or before a compaction.
 */
type Moment = 'values' | 'places' | 'compaction';

/**
 * Wraps the state database so that the disk fills up at a chosen moment, after the member has already checked the free
 * space.
 */
class FillingDatabase {
  awaited: Moment | undefined;
  /** The number of times that this wrapper has filled the disk. */
  times = 0;
  readonly #disk: SmallDisk;

  constructor(disk: SmallDisk) {
    this.#disk = disk;
  }

  readonly open: OpenDatabase = async (options) => {
    const createFile = (path: string): Promise<ValueWriter> => this.#createFile(path);
    const database = await openDiskDatabase({ ...options, createFile });
    return {
      get: (key) => database.get(key),
      snapshot: () => database.snapshot(),
      close: () => database.close(),
      batch: (changes, how) => database.batch(changes, how),
      compact: () => {
        this.#comes('compaction');
        return database.compact();
      },
    };
  };

  async #createFile(path: string): Promise<ValueWriter> {
    const file = await open(path, 'wx');
    return {
      append: async (values) => {
        this.#comes('values');
        await file.appendFile(Buffer.concat(values));
        await file.datasync();
        this.#comes('places');
      },
      close: () => file.close(),
    };
  }

  #comes(moment: Moment): void {
    if (this.awaited !== moment) return;
    this.awaited = undefined;
    this.times++;
    this.#disk.fillAtOnce();
  }
}

/** Returns a logger that appends each message above debug level to `lines`. */
function linesOf(lines: string[]): Logger {
  const line = (message: string, fields?: LogFields): void =>
    void lines.push(`${message} ${JSON.stringify(fields ?? {})}`);
  const logger: Logger = { debug: () => undefined, info: line, warn: line, error: line, child: () => logger };
  return logger;
}

t.test(
  "a three-member store loses nothing when one member's disk suddenly fills up during writes to its state database",
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const plan = await planCluster(3, { 'snapshot-count': 500 });
    const [small] = plan.members;
    if (!small) throw new Error('the plan has no members');
    const disk = mountSmallDisk(small.dataDir, 256);
    t.teardown(async () => {
      disk.unmount();
      await plan.clean();
    });
    const database = new FillingDatabase(disk);
    const lines: string[] = [];
    const start = (): Promise<readonly Store[]> =>
      Promise.all(
        plan.members.map(async (member) => {
          const onSmall = member === small ? { openDatabase: database.open, logger: linesOf(lines) } : {};
          const store = await startMember(member, { segmentBytes: 8 * 1024 * 1024, ...onSmall });
          store.stopped.catch((error: Error) => t.fail(`${member.name} stopped: ${error.message}`));
          return store;
        }),
      );
    const storeMembers = await start();
    await Promise.all(storeMembers.map((store) => store.ready));
    const clients = plan.endpoints.map((target) => connect(target));
    const [onSmall] = clients as [TestClient];
    const readiness = async (): Promise<string> =>
      await (await fetch(`http://${plan.endpoints[0]}/readyz?verbose`)).text();
    const isReady = async (): Promise<boolean> => (await fetch(`http://${plan.endpoints[0]}/readyz`)).status === 200;

    const acknowledged = new Map<string, number>();
    let isOver = false;
    let next = 0;
    /**
     * Writes keys in a loop and records the acknowledged ones. Puts may fail or time out while a disk is full, so only
     * acknowledged writes are checked later.
     */
    const write = async (writer: number): Promise<void> => {
      while (!isOver) {
        const key = `${writer}/${next % 50}`;
        const value = ++next;
        const client = clients[writer % clients.length] as TestClient;
        const put = { key: Buffer.from(key), value: Buffer.from(`${value}`.padEnd(2000, '.')) };
        await client.kv.Put(put, { timeoutMs: 2000 }).then(
          () => acknowledged.set(key, value),
          (error: Error) => t.match(error.message, /etcdserver: |DEADLINE_EXCEEDED|deadline|timed? ?out/i),
        );
        await sleep(2);
      }
    };
    const first = await onSmall.kv.Put({ key: Buffer.from('first'), value: Buffer.from('value') });
    const revision = Number(first.header?.revision);
    await onSmall.kv.Put({ key: Buffer.from('first'), value: Buffer.from('another') });
    const writing = Array.from({ length: 9 }, (_, writer) => write(writer));
    const stop = async (): Promise<void> => {
      isOver = true;
      await Promise.all(writing);
    };
    t.teardown(stop);
    /**
     * Counts the log lines in which LevelDB itself reported a full disk. They are recognized by the name of LevelDB's
     * directory, `generation-N`.
     */
    const caught = (): number =>
      lines.filter((line) => line.includes('applied state is blocked') && line.includes('generation-')).length;
    const strike = async (moment: Moment): Promise<void> => {
      const before = next;
      await until(() => next > before + 300);
      const { times } = database;
      database.awaited = moment;
      const outcome =
        moment === 'compaction' ? onSmall.maintenance.Defragment({}).then(() => 'done', String) : undefined;
      await until(() => database.times > times);
      await until(readiness, { includes: '[-]disk_space failed: no space left on the disk' });
      const past = await onSmall.kv.Range({ key: Buffer.from('first'), revision, serializable: true });
      t.equal(decodeUtf8(past.kvs[0]?.value), 'value', 'the past is read from the full disk');
      disk.empty();
      await until(isReady);
      await outcome;
      // HashKV forces the member to write everything that it has applied so far to disk.
      await onSmall.maintenance.HashKV({});
    };
    await strike('values');
    t.ok(
      lines.some((line) => line.includes('applied state is blocked')),
      'a batch found no room',
    );
    const moments = Array.from({ length: sized({ small: 1, full: 2 }) }, () => ['places', 'compaction'] as const);
    for (const moment of moments.flat()) {
      const before = caught();
      // Repeat until LevelDB hits the full disk, because its small write may still fit into the last allocated block of
      // its log.
      while (caught() === before) await strike(moment);
    }
    await stop();

    /** Checks that every member has all acknowledged writes, and that all members have the same hash. */
    const check = async (members: readonly TestClient[]): Promise<void> => {
      const [writer] = members as [TestClient];
      for (const client of members) {
        const { kvs } = await client.kv.Range({ key: Buffer.from('0'), range_end: Buffer.from(':') });
        const found = new Map(kvs.map(({ key, value }) => [decodeUtf8(key), Number.parseInt(decodeUtf8(value), 10)]));
        for (const [key, value] of acknowledged) {
          if (!((found.get(key) ?? 0) >= value)) t.fail(`${key} holds ${found.get(key)}, ${value} was acknowledged`);
        }
      }
      const { header } = await writer.kv.Put({ key: Buffer.from('end') });
      const last = Number(header?.revision);
      // A linearizable read makes each member apply all writes before its hash is computed.
      for (const { kv } of members) await kv.Range({ key: Buffer.from('end') });
      const hashes = await Promise.all(members.map(({ maintenance }) => maintenance.HashKV({ revision: last })));
      t.equal(new Set(hashes.map(({ hash }) => hash)).size, 1, 'all members have stored the same');
    };
    await check(clients);
    for (const client of clients) client.close();
    await Promise.all(storeMembers.map((store) => store.close()));
    t.ok(acknowledged.size > 0);
  },
);
