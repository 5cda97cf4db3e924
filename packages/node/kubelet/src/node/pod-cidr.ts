/**
 * Waits for the pod CIDR that the controller manager allocates to a Node. The runtime needs that CIDR before the
 * kubelet starts.
 */
import { type Node, nodes } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, errorMessageOf, poll } from '@flotilla/base';

interface PodCidrOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Registers the Node if it is new, and waits for its first pod CIDR, however long that takes. */
export async function awaitPodCidr({ client, nodeName: name, clock, logger }: PodCidrOptions): Promise<string> {
  const resource = client.resource(nodes);
  const bare: Node = { apiVersion: 'v1', kind: 'Node', metadata: { name }, spec: {} };
  let attempts = 0;
  return await poll(
    async () => {
      let reason = 'the controller manager has not allocated one';
      try {
        const { spec } = (await unlessNotFound(resource.get({ name }))) ?? (await resource.create(bare));
        if (spec.podCIDRs?.[0] !== undefined) return spec.podCIDRs[0];
      } catch (error) {
        reason = errorMessageOf(error);
      }
      if (++attempts % 10 === 0) logger.warn("waiting for the node's pod CIDR", { node: name, reason });
      return undefined;
    },
    { clock, interval: { initialMs: 50, maxMs: 1_000 } },
  );
}
