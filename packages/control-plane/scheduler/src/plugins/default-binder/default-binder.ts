/** DefaultBinder: writes the placement through the pod's binding subresource, many bindings in one call. */
import { type ApiClient, bindPod } from '@flotilla/api-client';
import type { Plugin } from '../../framework/plugin.ts';

export function defaultBinder(client: ApiClient): Plugin {
  // Made with the first binding: questions about a snapshot bind nothing, and have no client.
  let binding: ApiClient | undefined;
  return {
    name: 'DefaultBinder',
    bind: (placement, signal) => bindPod((binding ??= client.withBatchedWrites()), placement, { signal }),
  };
}
