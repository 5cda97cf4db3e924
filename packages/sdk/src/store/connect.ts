/** Assembles the public client on top of `@flotilla/store-client`, which handles failover, retries and login. */
import { setMaxListeners } from 'node:events';
import { systemClock } from '@flotilla/base';
import { createEtcdClient } from '@flotilla/store-client';
import type { ConnectOptions, SessionOptions, StoreClient } from './api.ts';
import type { Connection } from './connection.ts';
import { lead, observeLeader, readLeader } from './election.ts';
import { checkOptions, storeError } from './errors.ts';
import { createRootKeys } from './keys.ts';
import { acquire, tryAcquire } from './lock.ts';
import { openSession } from './session.ts';
import { resolveSettings } from './settings.ts';

/**
 * Connects to Flotilla's store, or to etcd 3.4 or later, and logs in. Close the client to let the process exit.
 * @throws StoreError if the options or credentials are wrong, or if no member responds within `timeoutMs`
 */
export async function connect(options: ConnectOptions = {}): Promise<StoreClient> {
  const settings = resolveSettings(options, process.env);
  const etcd = createEtcdClient({ ...settings, engine: 'grpc-js', probesEndpoints: true });
  try {
    await etcd.cluster.memberList();
  } catch (error) {
    etcd.close();
    throw error;
  }
  const closing = new AbortController();
  setMaxListeners(0, closing.signal);
  const { timeoutMs } = settings;
  const connection: Connection = { etcd, clock: systemClock, timeoutMs, closed: closing.signal, sessions: new Set() };

  const close = async (): Promise<void> => {
    closing.abort(storeError('ETCD_CLOSED', 'the client is closed'));
    await Promise.all([...connection.sessions].map((session) => session.release()));
    etcd.close();
  };

  return {
    ...createRootKeys(connection),
    session: async (options) => (await openSession(connection, sessionOptions(options))).session,
    lock: async (name, options) => await acquire(connection, { ...sessionOptions(options), name, value: '' }),
    tryLock: async (name, options) => await tryAcquire(connection, { ...sessionOptions(options), name, value: '' }),
    async withLock(name, work, options) {
      const lock = await acquire(connection, { ...sessionOptions(options), name, value: '' });
      try {
        const result = await work(lock);
        lock.signal.throwIfAborted();
        return result;
      } finally {
        await lock.release();
      }
    },
    campaign: async (name, value, options) => await acquire(connection, { ...sessionOptions(options), name, value }),
    lead: async (name, value, work, options) =>
      await lead(connection, { ...sessionOptions(options), name, value }, work),
    leader: (name, options) => readLeader(connection, name, options),
    observe: (name, options) => observeLeader(connection, name, options),
    close,
    [Symbol.asyncDispose]: close,
  };
}

function sessionOptions(options: SessionOptions = {}): SessionOptions {
  checkOptions(options, ['ttlSeconds', 'signal']);
  return options;
}
