/** Bounds the interim (1xx) responses that an HTTP/1.1 server may send. Node's client reads any number of them. */
import type { ClientRequest } from 'node:http';
import { OperatingError } from '../errors.ts';

/** A server sends a few: `100 Continue`, `103 Early Hints`, or `102 Processing` now and then. */
const maxInterimResponses = 100;

/** Returns a function to call for each interim response. After too many, it returns an `INPUT_TOO_LARGE` error. */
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
