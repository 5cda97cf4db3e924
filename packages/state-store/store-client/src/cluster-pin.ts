/**
 * Pins a client to one cluster ID, so that it rejects an endpoint that now belongs to another cluster, for example
 * after a restore.
 */
import { type Channel, RpcError, StatusCode, connectService, maintenanceService, toId } from '@flotilla/wire';

export interface ClusterPin {
  isChecked(channel: Channel): boolean;
  /**
   * Asks the member for its cluster ID. The first response sets the pinned ID.
   * @throws RpcError `UNAVAILABLE` if the member's ID differs from the pinned ID, or the member does not respond
   */
  check(channel: Channel): Promise<void>;
  /**
   * Requires the cluster ID to be verified again on every gRPC channel, because an unused channel may have reconnected
   * to a different member.
   */
  recheck(): void;
}

const checkTimeoutMs = 2_000;

const refusal = (reason: string): RpcError => new RpcError(StatusCode.UNAVAILABLE, reason, { wasNeverSent: true });

export function createClusterPin(): ClusterPin {
  let pinned: bigint | undefined;
  const checked = new Set<Channel>();
  /**
   * The checks in flight, by channel. Concurrent callers share one check, because after a failover all waiting calls
   * need it at once.
   */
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
