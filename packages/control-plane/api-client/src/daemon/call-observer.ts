/** Observes the API calls of a component: for its metrics, and to find the invalid objects that it writes. */
import { appendFileSync } from 'node:fs';
import { type ApiClientOptions } from '../client/client.ts';
import { isInvalid } from '../transport/errors.ts';
import { errorMessageOf } from '@flotilla/base';

type Observer = ApiClientOptions['onCall'];

/**
 * Returns the `onCall` option of a component's client. If `FLOTILLA_INVALID_WRITES` names a file, each write that gets
 * the status 422 adds a line to it: `kubelet PATCH pods/status in default: MESSAGE`. Dry runs are left out.
 */
export function callObserver(
  component: string,
  countCall?: Observer,
  file = process.env['FLOTILLA_INVALID_WRITES'],
): Observer {
  if (!file) return countCall;
  return (call) => {
    countCall?.(call);
    const { method, ref, dryRun, error } = call;
    if (dryRun === true || !isInvalid(error)) return;
    const resource = [ref.resource, ref.subresource].filter(Boolean).join('/');
    const request = `${component} ${method} ${resource}${ref.namespace ? ` in ${ref.namespace}` : ''}`;
    try {
      appendFileSync(file, `${request}: ${error.message.slice(0, 1000).replaceAll('\n', ' ')}\n`);
    } catch (failure) {
      process.emitWarning(`failed to record an invalid write: ${errorMessageOf(failure)}`);
    }
  };
}
