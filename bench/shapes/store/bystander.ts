/** The store's bystander reads one key from the leader. The read is linearizable, so it also needs a follower. */
import { connectService, kvService, openChannel } from '@flotilla/wire';
import type { ConnectBystander } from '../target.ts';

export interface BystanderOptions {
  readonly target: string;
  readonly token: string | undefined;
}

export const connect: ConnectBystander<BystanderOptions> = ({ target, token }) => {
  const kv = connectService(openChannel({ target, keepaliveTimeoutMs: 300_000 }), kvService);
  const metadata = token === undefined ? undefined : { token };
  return Promise.resolve(() => kv.Range({ key: Buffer.from('bystander') }, { metadata }));
};
