/**
 * Limits the number of interim (1xx) responses that an HTTP/1.1 server may send for one request. Node's HTTP client
 * would accept an unlimited number.
 */
import type { ClientRequest } from 'node:http';
import { OperatingError } from '../errors.ts';

/**
 * The maximum number of 1xx responses per request. A well-behaved server sends only a few, such as `100 Continue`,
 * `103 Early Hints` or an occasional `102 Processing`.
 */
const maxInterimResponses = 100;

/**
 * Returns a counter function to call for each interim response. The function returns an `INPUT_TOO_LARGE` error when
 * the limit is first exceeded.
 */
export function countInterimResponses(): () => OperatingError | undefined {
  let count = 0;
  return () =>
    ++count === maxInterimResponses + 1
      ? new OperatingError('INPUT_TOO_LARGE', 'too many 1xx informational responses')
      : undefined;
}

/** Makes the request fail if its server sends too many interim responses. Returns the same request. */
export function limitInterimResponses(request: ClientRequest): ClientRequest {
  const count = countInterimResponses();
  return request.on('information', () => {
    const error = count();
    if (error) request.destroy(error);
  });
}
