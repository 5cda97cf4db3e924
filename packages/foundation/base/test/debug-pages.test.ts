/** Tests `/statusz` and `/flagz`. */
import t from 'tap';
import { createDebugPages } from '@flotilla/base/metrics';

const flags = {
  port: 1,
  unset: undefined,
  'key-file': '/etc/key',
  'join-token': 'hunter2',
  servers: ['https://ann:hun@ter2@a:1/x', 'https://b/?key=hunter2'],
};
const pages = createDebugPages({ name: 'kubelet', version: 'v1.37.0', flags, paths: ['/metrics', '/metrics/slis'] });
const read = (path: string, accept?: string) => pages.get(path)?.(accept);
const readJson = (path: string, kind: string): unknown =>
  JSON.parse(read(path, `application/json;v=v1beta1;g=config.k8s.io;as=${kind}, text/plain`)?.text ?? '');

t.test('/flagz lists the flags without secrets', async (t) => {
  t.same(readJson('/flagz', 'Flagz'), {
    kind: 'Flagz',
    apiVersion: 'config.k8s.io/v1beta1',
    metadata: { name: 'kubelet' },
    flags: {
      port: '1',
      unset: '',
      'key-file': '/etc/key',
      'join-token': 'REDACTED',
      servers: '[https://REDACTED@a:1/x,https://b/?REDACTED]',
    },
  });
  t.match(read('/flagz')?.text, /^port=1$/mu);
  t.notMatch(read('/flagz')?.text, 'ter2');
});

t.test('/statusz is JSON only for a client that names its kind and version', async (t) => {
  t.has(readJson('/statusz', 'Statusz'), {
    binaryVersion: '1.37.0',
    emulationVersion: '1.37',
    paths: ['/flagz', '/metrics'],
  });
  t.match(read('/statusz', 'application/json, */*')?.text, /^kubelet statusz$/mu);
  t.equal(read('/statusz', 'application/json')?.code, 406);
});
