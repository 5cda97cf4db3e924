/** Tests the Status that a client gets for an error of the store. */
import { OperatingError } from '@flotilla/base';
import t from 'tap';
import { toFailure } from '../../dist/request/failure.js';

t.test('a busy or unreachable store gives a Status that clients retry', async (t) => {
  const cases = [
    ['ETCD_TOO_MANY_REQUESTS', 429, 1],
    ['ETCD_TIMEOUT', 504, 1],
    ['ETCD_NO_LEADER', 503, undefined],
  ] as const;
  for (const [code, ...expected] of cases) {
    const { status } = toFailure(new OperatingError(code, 'not now')).error;
    t.strictSame([status.code, status.details?.retryAfterSeconds], expected, code);
  }
});
