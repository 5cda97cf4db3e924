import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { unprocessable } from '@flotilla/api';
import t from 'tap';
import { callObserver } from '../../dist/daemon/call-observer.js';

t.test("a component's calls are all counted, and only its invalid writes are recorded", (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-calls-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'log');
  let count = 0;
  const observe = callObserver('kubelet', () => void count++, file);
  const ref = { group: '', version: 'v1', resource: 'pods', subresource: 'status', namespace: 'shop' };
  const call = { method: 'PATCH', ref, seconds: 0, code: 422, error: unprocessable('no') };
  observe?.(call);
  observe?.({ ...call, dryRun: true });
  observe?.({ ...call, code: undefined, error: new Error('unreachable') });
  t.equal(count, 3);
  t.equal(readFileSync(file, 'utf8'), `kubelet PATCH pods/status in shop: ${call.error.message}\n`);
  t.end();
});
