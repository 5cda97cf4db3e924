/** Tests the outage guard, which makes calls to the store fail fast while the store is unavailable. */
import { errorCodeOf } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { guardAgainstOutage } from '../../dist/store/outage-guard.js';

t.test(
  'guardAgainstOutage fails store calls immediately after two consecutive failed health checks, until a check passes',
  async (t) => {
    let isDown = true;
    const range = () => (isDown ? Promise.reject(new Error('timed out')) : Promise.resolve());
    const { client, check } = guardAgainstOutage({
      kv: { range, txn: () => Promise.resolve('sent') },
    } as unknown as EtcdClient);
    const writeAfterCheck = async (signal = new AbortController().signal) => {
      await Promise.allSettled([check(signal)]);
      return await client.kv.txn({}).catch(errorCodeOf);
    };
    t.equal(await writeAfterCheck(), 'sent');
    t.equal(await writeAfterCheck(AbortSignal.abort()), 'sent', 'a check that was cut short does not count');
    t.equal(await writeAfterCheck(), 'ETCD_UNAVAILABLE');
    isDown = false;
    t.equal(await writeAfterCheck(), 'sent');
  },
);
