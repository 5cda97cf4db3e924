/** `workloads.js SIDE SCALE ENDPOINT` measures one client library, and prints the rate of each workload as JSON. */
import { createEtcdClient } from '@flotilla/store-client';
import { Etcd3, EtcdLockFailedError } from 'etcd3';
import { connect } from 'flotilla/store';

interface Client {
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  watch(prefix: string, onPut: (key: string, value: string | undefined) => void): Promise<void>;
  lock(name: string): Promise<{ release(): Promise<void> }>;
}

const [side, scale, endpoint = ''] = process.argv.slice(2);
const value = 'x'.repeat(256);

async function openFlotilla(): Promise<Client> {
  const client = await connect({ endpoints: [endpoint] });
  return {
    ...client,
    async watch(prefix, onPut) {
      const changes = await client.watch(prefix);
      void (async () => {
        for await (const change of changes) onPut(change.key, change.value);
      })();
    },
  };
}

function openEtcd3(): Client {
  const client = new Etcd3({ hosts: `http://${endpoint}` });
  return {
    put: (key, text) => client.put(key).value(text).exec(),
    get: (key) => client.get(key).string(),
    async watch(prefix, onPut) {
      (await client.watch().prefix(prefix).create()).on('put', (kv) => onPut(kv.key.toString(), kv.value.toString()));
    },
    // The lock of etcd3 does not wait, so a contender tries again at once.
    async lock(name) {
      for (;;) {
        try {
          return await client.lock(name).acquire();
        } catch (error) {
          if (!(error instanceof EtcdLockFailedError)) throw error;
        }
      }
    },
  };
}

/** Returns the operations per second, after a warm-up of a quarter as many operations. */
async function measure(
  { count, callers }: { count: number; callers: number },
  operate: (index: number) => Promise<unknown>,
): Promise<number> {
  const run = async (total: number): Promise<number> => {
    const startMs = performance.now();
    let next = 0;
    const call = async (): Promise<void> => {
      while (next < total) await operate(next++);
    };
    await Promise.all(Array.from({ length: callers }, call));
    return (1000 * next) / (performance.now() - startMs);
  };
  await run((count * Number(scale)) / 4);
  return await run(count * Number(scale));
}

const client = side === 'flotilla' ? await openFlotilla() : openEtcd3();
/** Both libraries watch the writes of this third client, so that the speed of their own puts does not count. */
const writer = createEtcdClient({ endpoints: [endpoint] });

async function measureWatches({ watches, puts }: { watches: number; puts: number }): Promise<number> {
  const prefix = `watched-${watches}/`;
  let onEvent = (): void => undefined;
  for (let i = 0; i < watches; i++) await client.watch(prefix, () => onEvent());
  const success = Array.from({ length: puts }, (_, i) => ({ type: 'put', key: `${prefix}${i}`, value }) as const);
  const rate = await measure({ count: 300, callers: 1 }, () => {
    let missing = watches * puts;
    const delivered = new Promise<void>((resolve) => {
      onEvent = () => {
        if (--missing === 0) resolve();
      };
    });
    return Promise.all([delivered, writer.kv.txn({ success })]);
  });
  return rate * watches * puts;
}

const put = (index: number) => client.put(`keys/${index % 100}`, value);
const get = (index: number) => client.get(`keys/${index % 100}`);
const handOver = async () => (await client.lock('lock')).release();
const rates = {
  'puts, 64 callers': await measure({ count: 3000, callers: 64 }, put),
  'gets, 64 callers': await measure({ count: 3000, callers: 64 }, get),
  'puts, 1 caller': await measure({ count: 500, callers: 1 }, put),
  'gets, 1 caller': await measure({ count: 1000, callers: 1 }, get),
  'events, 1 watch, 100 per revision': await measureWatches({ watches: 1, puts: 100 }),
  'events, 20 watches, 1 per revision': await measureWatches({ watches: 20, puts: 1 }),
  'lock handovers, 8 contenders': await measure({ count: 160, callers: 8 }, handOver),
};
// etcd3 can keep the process alive for the TTL of a released lock.
process.stdout.write(JSON.stringify(rates), () => process.exit(0));
