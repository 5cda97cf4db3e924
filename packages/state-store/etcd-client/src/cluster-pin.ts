/** Keeps a client with one cluster, also if one of its endpoints has come to belong to another, as after a restore. */
import { type Channel, RpcError, StatusCode, connectService, maintenanceService, toId } from '@flotilla/wire';

export interface ClusterPin {
  isChecked(channel: Channel): boolean;
  /**
   * Asks the member for its cluster ID. The first answer sets the pin.
   * @throws RpcError `UNAVAILABLE` if it is another, or the member does not answer
   */
  check(channel: Channel): Promise<void>;
  /** Forgets which channels were checked: an unused one may have reconnected to another member. */
  recheck(): void;
}

const checkTimeoutMs = 2_000;

const refusal = (reason: string): RpcError => new RpcError(StatusCode.UNAVAILABLE, reason, { wasNeverSent: true });

export function createClusterPin(): ClusterPin {
  let pinned: bigint | undefined;
  const checked = new Set<Channel>();
  /** After a failover all waiting calls check at once. */
  const pending = new Map<Channel, Promise<void>>();

  async function ask(channel: Channel): Promise<void> {
    checked.delete(channel);
    const { header } = await connectService(channel, maintenanceService)
      .Status({}, { timeoutMs: checkTimeoutMs })
      .catch((error: unknown) => {
        throw error instanceof RpcError ? refusal(error.message) : error;
      });
    const id = toId(header?.cluster_id);
    pinned ??= id;
    if (id !== pinned) throw refusal('the member belongs to another cluster');
    checked.add(channel);
  }

  return {
    isChecked: (channel) => checked.has(channel),
    check(channel) {
      const answer = pending.get(channel) ?? ask(channel).finally(() => pending.delete(channel));
      pending.set(channel, answer);
      return answer;
    },
    recheck: () => checked.clear(),
  };
}
