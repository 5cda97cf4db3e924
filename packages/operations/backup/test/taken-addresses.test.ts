/** Tests how a namespace's restore treats a Service whose cluster IP or node port is taken. */
import { ApiError, portInUseCause } from '@flotilla/api';
import t from 'tap';
import { writeObjects } from '../dist/restore/objects.js';

const saved = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { namespace: 'shop', name: 'db' },
  spec: {
    type: 'NodePort',
    clusterIP: '10.96.0.7',
    clusterIPs: ['10.96.0.7'],
    ports: [{ port: 80, nodePort: 30_080 }],
  },
};

/** Restores the Service through a server that rejects the first attempt. */
async function restore(status: object) {
  const specs: (typeof saved.spec)[] = [];
  const create = async ({ spec }: typeof saved): Promise<void> => {
    if (specs.push(spec) === 1) throw new ApiError(status as never);
  };
  const warnings: string[] = [];
  const context = {
    signal: new AbortController().signal,
    findResource: () => ({ create }),
    report: (line: string) => warnings.push(line),
  };
  const failures = await writeObjects(context as never, [{ saved, action: 'create' }] as never);
  return [specs.at(-1)?.clusterIP, specs.at(-1)?.ports[0]?.nodePort, warnings.length, failures.length];
}

void t.test('a restored Service gives up only what is taken, and fails for any other rejection', async (t) => {
  t.strictSame(await restore({ message: 'provided IP is already allocated' }), [undefined, 30_080, 1, 0]);
  t.strictSame(await restore({ message: 'provided port is already allocated' }), ['10.96.0.7', undefined, 1, 0]);
  t.strictSame(await restore({ details: { causes: [{ reason: portInUseCause }] } }), ['10.96.0.7', undefined, 1, 0]);
  const byWebhook = 'admission webhook "a" denied the request: provided port is already allocated';
  t.strictSame(await restore({ message: byWebhook }), ['10.96.0.7', 30_080, 0, 1]);
});
