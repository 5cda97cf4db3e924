/**
 * Tests that the values of Secrets never appear in a pod's status, its Events or the kubelet's log. Each Secret value
 * contains a marker string, and each pod fails in a different way that could quote the value.
 */
import { inspect } from 'node:util';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Container, type EnvVar, type Pod, events, secrets } from '@flotilla/api';
import { type Logger, OperatingError } from '@flotilla/base';
import type { ImageService } from '@flotilla/cri';
import { withheldErrorMessage } from '../../dist/pod/secret-references.js';
import { type KubeletBench, main, openKubelet, sh } from '../support/kubelet-bench.ts';

const marked = 'qzxhunter2';
const fromSecret = (key: string, name = 'VALUE'): EnvVar => ({
  name,
  valueFrom: { secretKeyRef: { name: 'marked', key } },
});

void t.test(
  "withheldErrorMessage hides a container's setup error only if the error could quote a variable from a Secret",
  (t) => {
    const env = [fromSecret('plain'), { name: 'DERIVED', value: 'a-$(VALUE)' }, { name: 'PUBLIC', value: 'a' }];
    const envFrom = [{ secretRef: { name: 'marked' } }];
    const mount = (subPathExpr: string) => [{ name: 'data', mountPath: '/data', subPathExpr }];
    const optional = { name: 'VALUE', valueFrom: { configMapKeyRef: { name: 'absent', key: 'k', optional: true } } };
    const cases: readonly (readonly [container: Partial<Container>, isWithheld: boolean])[] = [
      [{ env, command: ['/bin/$(VALUE)'] }, true],
      [{ env, args: ['$(DERIVED)'] }, true],
      [{ env, volumeMounts: mount('$(DERIVED)') }, true],
      [{ env: [...env, optional], command: ['$(VALUE)'] }, true],
      [{ envFrom, command: ['$(ANY)'] }, true],
      [{ env, command: ['serve', '$(VALUE)'], args: ['$(VALUE)'] }, false],
      [{ env, command: ['$$(VALUE)'] }, false],
      [{ env, envFrom, command: ['$(PUBLIC)'], volumeMounts: mount('$(PUBLIC)') }, false],
      [{ env: [...env, { name: 'VALUE', value: 'replaced' }], command: ['$(VALUE)'] }, false],
      [{ envFrom: [{ configMapRef: { name: 'settings' } }], command: ['$(ANY)'] }, false],
    ];
    for (const [container, isWithheld] of cases)
      t.equal(
        withheldErrorMessage({ name: 'main', ...container }) !== undefined,
        isWithheld,
        JSON.stringify(container),
      );
    t.end();
  },
);

function recordingLogger(lines: string[]): Logger {
  const record = (...parts: readonly unknown[]): void => void lines.push(inspect(parts, { depth: 10 }));
  const logger: Logger = { debug: record, info: record, warn: record, error: record, child: () => logger };
  return logger;
}

function createSecret({ client }: KubeletBench, name: string, values: Record<string, string>): Promise<unknown> {
  const encoded = Object.entries(values).map(([key, value]) => [key, Buffer.from(value).toString('base64')] as const);
  const metadata = { namespace: 'default', name };
  return client
    .resource(secrets)
    .create({ apiVersion: 'v1', kind: 'Secret', metadata, data: Object.fromEntries(encoded) });
}

/**
 * Waits until the pod's status and one of its Events report a failure. Returns the status message, and the pod and all
 * its Events as JSON text.
 */
async function awaitFailure(bench: KubeletBench, name: string): Promise<{ message: string; all: string }> {
  const messageIn = ({ status }: Pod): string | undefined => {
    const state = status?.containerStatuses?.[0]?.state;
    return (state?.waiting ?? state?.terminated)?.message;
  };
  const pod = await bench.podUntil(name, (pod) => messageIn(pod) !== undefined);
  const own = await until(async () => {
    const { items } = await bench.client.resource(events).list({ namespace: 'default' });
    const found = items.filter(({ involvedObject }) => involvedObject.name === name);
    return found.some(({ type }) => type === 'Warning') && found;
  });
  return { message: messageIn(pod) ?? '', all: JSON.stringify([pod, own]) };
}

await t.test(
  'the kubelet does not leak Secret values into the status, Events or log when a container fails to start',
  async (t) => {
    const log: string[] = [];
    const bench = await openKubelet(t, { logger: recordingLogger(log) });
    await createSecret(bench, 'marked', { plain: marked, binary: `${marked}\0`, outside: `../${marked}` });
    const volumeMounts = [{ name: 'data', mountPath: '/data', subPathExpr: '$(VALUE)' }];
    const cases: Readonly<Record<string, readonly [Container, RegExp]>> = {
      variable: [main(sh('exit 0'), { env: [fromSecret('binary')] }), /variable VALUE contains a NUL byte/],
      argument: [main(['echo', '$(VALUE)\0'], { env: [fromSecret('plain')] }), /arguments contains a NUL byte/],
      program: [main(['$(VALUE)'], { env: [fromSecret('plain')] }), /its program may contain \$\(VALUE\)/],
      path: [main(sh('exit 0'), { env: [fromSecret('outside')], volumeMounts }), /subPathExpr of the volume "data"/],
    };
    for (const [name, [container]] of Object.entries(cases)) {
      const volumes = container.volumeMounts && [{ name: 'data', emptyDir: {} }];
      await bench.createPod(name, { restartPolicy: 'Never', containers: [container], ...(volumes && { volumes }) });
    }
    for (const [name, [, expected]] of Object.entries(cases)) {
      const { message, all } = await awaitFailure(bench, name);
      t.match(message, expected);
      t.notMatch(all, marked, `the status and the Events of the pod ${name}`);
    }
    t.notMatch(log.join('\n'), marked, "the kubelet's log");
  },
);

await t.test(
  "the kubelet does not leak registry credentials after a failed pull, even if the registry's error quotes them",
  async (t) => {
    const images: ImageService = {
      listImages: () => Promise.resolve({ images: [] }),
      imageStatus: () => Promise.resolve({}),
      pullImage: ({ auth }) =>
        Promise.reject(new OperatingError('IMAGE_PULL_FAILED', `denied: ${JSON.stringify(auth)}`)),
      removeImage: () => Promise.resolve(),
      imageFsInfo: () => Promise.resolve({ image_filesystems: [] }),
    };
    const log: string[] = [];
    const bench = await openKubelet(t, { images, logger: recordingLogger(log) });
    const auths = { 'registry.test': { username: 'me', password: `${marked}"1`, registrytoken: `${marked}\n2` } };
    await createSecret(bench, 'login', { '.dockerconfigjson': JSON.stringify({ auths }) });
    const containers = [main(sh('exit 0'), { image: 'registry.test/private:1' })];
    await bench.createPod('pull', { containers, imagePullSecrets: [{ name: 'login' }] });
    const { message, all } = await awaitFailure(bench, 'pull');
    t.match(message, 'denied: {"username":"me","password":"***"');
    t.notMatch([all, ...log].join('\n'), marked);

    await bench.createPod('pull', { containers }, { namespace: 'other' });
    const items = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'other' });
      return items.some(({ type }) => type === 'Warning') && items;
    });
    t.ok(
      items.some(({ reason }) => reason === 'Pulling'),
      'another namespace does not wait for that back-off',
    );
    t.notMatch(JSON.stringify(items), '"me"', 'and does not see that error');
  },
);
