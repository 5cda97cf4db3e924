import { configMaps } from '@flotilla/api';
import { type ApiClient, apiUnreachable } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import t from 'tap';
import { forceApply } from '../dist/components/gateway/default-objects.js';

/** Applies an object through a client whose first calls fail with these codes. */
function applyAfter(codes: string[]): Promise<void> {
  const patch = (): Promise<void> => {
    const code = codes.shift();
    return code === undefined ? Promise.resolve() : Promise.reject(new OperatingError(code, 'failed'));
  };
  const client = { resource: () => ({ patch }) } as unknown as ApiClient;
  return forceApply(client, configMaps, { metadata: { name: 'a' } });
}

t.test('a write of the start is repeated when its connection is lost, but not for ever', async (t) => {
  await t.resolves(applyAfter([apiUnreachable, apiUnreachable]));
  await t.rejects(applyAfter(Array.from({ length: 10 }, () => apiUnreachable)), { code: apiUnreachable });
  await t.rejects(applyAfter(['OTHER']), { code: 'OTHER' });
});
