/** Assembles the public client on top of `@flotilla/store-client`, which handles failover, retries and login. */
import { setMaxListeners } from 'node:events';
import { systemClock } from '@flotilla/base';
import { createEtcdClient } from '@flotilla/store-client';
import type { Leadership, SessionOptions } from '../api.ts';
import type { Connection } from '../connection.ts';
import { Connectivity } from '../connectivity.ts';
import { lead, observeLeader, readLeader } from '../election.ts';
import { checkOptions, storeError } from '../errors.ts';
import { createRootKeys } from '../keys.ts';
import { acquire, createLock, tryAcquire, whileHeld } from '../lock.ts';
import { createQueue } from '../recipes/queue.ts';
import { createSemaphore } from '../recipes/semaphore.ts';
import { runShards } from '../recipes/shards.ts';
import { openSession } from '../session.ts';
import type { ConnectOptions, StoreClient } from './api.ts';
import { resolveSettings } from './settings.ts';

/**
 * Connects to Flotilla's store, or to etcd 3.4 or later, and logs in. Close the client to let the process exit.
 * @throws StoreError if the options or credentials are wrong, or if no member responds within `timeoutMs`
 */
export async function connect(options: ConnectOptions = {}): Promise<StoreClient> {
  const settings = resolveSettings(options, process.env);
  const { timeoutMs, logger } = settings;
  const connectivity = new Connectivity(logger);
  const onProbed = (isServing: boolean): void => connectivity.set(isServing ? 'connected' : 'disconnected');
  const etcd = createEtcdClient({ ...settings, engine: 'grpc-js', onProbed });
  try {
    await etcd.cluster.memberList();
  } catch (error) {
    etcd.close();
    throw error;
  }
  const closing = new AbortController();
  setMaxListeners(0, closing.signal);
  connectivity.set('connected');
  const shared = { etcd, clock: systemClock, logger, connectivity, timeoutMs };
  const connection: Connection = { ...shared, closed: closing.signal, sessions: new Set() };

  const close = async (): Promise<void> => {
    closing.abort(storeError('ETCD_CLOSED', 'the client is closed'));
    connectivity.set('closed');
    await Promise.all([...connection.sessions].map((session) => session.release()));
    etcd.close();
  };
  const campaign = async (name: string, value: string, options?: SessionOptions): Promise<Leadership> =>
    createLock(connection, await acquire(connection, { ...sessionOptions(options), name, value }));

  return {
    ...createRootKeys(connection),
    session: async (options) => (await openSession(connection, sessionOptions(options))).session,
    lock: (name, options) => campaign(name, '', options),
    async tryLock(name, options) {
      const held = await tryAcquire(connection, { ...sessionOptions(options), name, value: '' });
      return held && createLock(connection, held);
    },
    withLock: async (name, work, options) => await whileHeld(await campaign(name, '', options), work),
    campaign,
    lead: async (name, value, work, options) =>
      await lead(connection, { ...sessionOptions(options), name, value }, (term) => work(createLock(connection, term))),
    leader: (name, options) => readLeader(connection, name, options),
    observe: (name, options) => observeLeader(connection, name, options),
    semaphore: (name, permits) => createSemaphore(connection, name, permits),
    queue: (name, parse) => createQueue(connection, name, parse),
    shards: (name, options, work) => runShards(connection, { name, options }, work),
    get state() {
      return connectivity.state;
    },
    onStateChange: (listener) => connectivity.onChange(listener),
    etcd: {
      kv: etcd.kv,
      lease: etcd.lease,
      cluster: etcd.cluster,
      maintenance: etcd.maintenance,
      watch: (options) => etcd.watch(options),
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

function sessionOptions(options: SessionOptions = {}): SessionOptions {
  checkOptions(options, ['ttlSeconds', 'signal']);
  return options;
}
