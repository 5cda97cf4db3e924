/**
 * The DefaultBinder plugin binds a pod to its node through the pod's `binding` subresource. It batches many bindings
 * into one request.
 */
import { type ApiClient, bindPod } from '@flotilla/api-client';
import type { Plugin } from '../../framework/plugin.ts';

export function defaultBinder(client: ApiClient): Plugin {
  // The batching client is created on first use, because simulations on a snapshot never bind and have no usable API
  // client.
  let binding: ApiClient | undefined;
  return {
    name: 'DefaultBinder',
    bind: (placement, signal) => bindPod((binding ??= client.withBatchedWrites()), placement, { signal }),
  };
}
