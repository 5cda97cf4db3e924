/** Reads the log of a pod's container. */
import type { StreamOptions } from '../transport/transport.ts';
import type { ApiClient, ObjectName } from './client.ts';

/**
 * Yields the bytes of a log as they arrive. `query` holds the PodLogOptions, such as `container` and `follow`.
 * @throws TypeError if the client does not speak only REST
 */
export function streamPodLog({ transport }: ApiClient, pod: ObjectName, options: StreamOptions): AsyncIterable<Buffer> {
  if (!transport.stream) throw new TypeError('only a REST client can read logs');
  const { namespace, name } = pod;
  return transport.stream({ group: '', version: 'v1', resource: 'pods', namespace, name, subresource: 'log' }, options);
}
