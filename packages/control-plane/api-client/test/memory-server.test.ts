/** Tests the write behavior of the in-memory API server. */
import { secrets } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { systemClock } from '@flotilla/base';
import t from 'tap';

t.test('the in-memory API server leaves an object unchanged when the same server-side apply is repeated', async (t) => {
  let nowMs = 0;
  const clock = { ...systemClock, wallMs: () => nowMs };
  const resource = createMemoryServer({ clock }).client().resource(secrets);
  const metadata = { namespace: 'default', name: 'again' };
  const body = { apiVersion: 'v1', kind: 'Secret', metadata, stringData: { a: 'b' } };
  const apply = () => resource.patch(metadata, { type: 'application/apply-patch+yaml', body });
  const first = await apply();
  nowMs += 1000;
  t.strictSame(await apply(), first);
});
