/** The client of `validate` and `mutate`. It can't write, because the manifests declare `sideEffects: None`. */
import type { KubeObject } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import {
  type ApiClient,
  type ResourceClient,
  type ResourceType,
  type SubresourceClient,
  clientOver,
} from '../client/client.ts';

/** The part of an `ApiClient` that reads. */
export interface ReadonlyApiClient {
  resource<T extends KubeObject>(
    type: ResourceType<T>,
  ): Pick<ResourceClient<T>, 'type' | 'get' | 'list' | 'watch'> & {
    subresource(name: string): Pick<SubresourceClient, 'get'>;
  };
}

/** Returns a client on the same connection. Without a type checker, its writes fail with `READ_ONLY_CLIENT`. */
export function createReadonlyClient({ transport }: ApiClient): ReadonlyApiClient {
  const refuse = (): Promise<never> => {
    const text = 'the client of a webhook is read-only, because the request may be a dry run: write in "reconcile"';
    return Promise.reject(new OperatingError('READ_ONLY_CLIENT', text));
  };
  const client = clientOver(
    { ...transport, create: refuse, update: refuse, patch: refuse, delete: refuse },
    { fieldManager: '', fence: undefined },
  );
  // The other members are left out, because they offer batches, raw posts and elections.
  return { resource: (type) => client.resource(type) };
}
