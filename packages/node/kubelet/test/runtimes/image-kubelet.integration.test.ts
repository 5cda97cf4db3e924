/**
 * Tests image pulls by a kubelet on the sandbox runtime: pull secrets, the fallback to host programs, and image
 * volumes.
 */
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { events, nodes, secrets, type Container, type Pod, type PodSpec } from '@flotilla/api';
import { endAll, systemClock } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';
import { openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import { openPrivateRegistry, withImageTools } from '@flotilla/oci/test/support/image-bench';
import { isReady, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';

const withAll = { skip: whereAllowed.skip || withImageTools.skip };

function openSandboxKubelet(test: Test, { imageFallback = false } = {}): Promise<KubeletBench> {
  return openKubelet(test, {
    imageFallback,
    async openRuntime({ clusterId, nodeName, dataDirectory, logger }) {
      const namespaces = await openClusterNamespaces();
      const runtime = await openSandboxRuntime({
        namespaces,
        directory: join(dataDirectory, 'runtime'),
        owner: { clusterId, nodeName },
        podCidr: '10.244.0.0/24',
        imageDirectory: join(dataDirectory, 'images'),
        clock: systemClock,
        logger,
      });
      const close = (): Promise<void> =>
        endAll([() => runtime.close(), () => namespaces.close(), () => removeTree(join(dataDirectory, 'images'))]);
      return { ...runtime, close };
    },
  });
}

const waitsFor = (reason: string) => (pod: Pod) =>
  pod.status?.containerStatuses?.[0]?.state?.waiting?.reason === reason;

const container = (image: string, more: Partial<Container> = {}): Container =>
  ({ name: 'main', image, ...more }) as Container;

/**
 * Waits for the pod's Event with the given reason, and returns its message. The wait is needed because Events are
 * written asynchronously.
 */
function eventOf(bench: KubeletBench, pod: string, wanted: string): Promise<string> {
  return until(async () => {
    const { items } = await bench.client.resource(events).list({ namespace: 'default' });
    return items.find(({ involvedObject, reason }) => involvedObject.name === pod && reason === wanted)?.message;
  });
}

await t.test(
  'the kubelet pulls an image from a password-protected registry only with a valid pull secret',
  withAll,
  async (test) => {
    const { image, secret } = await openPrivateRegistry(test);
    const bench = await openSandboxKubelet(test);
    await bench.client.resource(secrets).create(secret);
    const spec = { containers: [container(image, { readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 } })] };
    await bench.createPod('stranger', { ...spec, imagePullSecrets: [{ name: 'absent' }] } as PodSpec);
    const stranger = await bench.podUntil('stranger', waitsFor('ErrImagePull'));
    test.match(stranger.status?.containerStatuses?.[0]?.state?.waiting?.message, /pull access denied/);
    test.match(await eventOf(bench, 'stranger', 'FailedToRetrieveImagePullSecret'), /\(absent\)/);
    await bench.podUntil('stranger', waitsFor('ImagePullBackOff'));
    await bench.createPod('alice', { ...spec, imagePullSecrets: [{ name: 'alice' }] } as PodSpec);
    const pod = await bench.podUntil('alice', isReady);
    test.match(pod.status?.containerStatuses?.[0], { image, imageID: /^sha256:/ });
    test.match(await eventOf(bench, 'alice', 'Pulled'), /^Successfully pulled image .* Image size: \d+ bytes\.$/);
    const listed = await until(
      async () => (await bench.client.resource(nodes).get({ name: 'node-1' })).status?.images?.[0],
    );
    test.match(listed, { names: [/web@sha256:/, image], sizeBytes: Number });
  },
);

await t.test(
  "with imageFallback enabled, the kubelet runs a container's command from the host if the image is unavailable and the host has that program",
  withAll,
  async (test) => {
    const bench = await openSandboxKubelet(test, { imageFallback: true });
    const image = '127.0.0.1:1/nobody/listens:1';
    const create = (name: string, command: readonly string[], more: Partial<Container> = {}): Promise<Pod> =>
      bench.createPod(name, { restartPolicy: 'Never', containers: [container(image, { command, ...more })] });
    await create('pulls', sh('exit 0'));
    await bench.podUntil('pulls', ({ status }) => status?.phase === 'Succeeded');
    test.match(
      await eventOf(bench, 'pulls', 'MachineProgramUsed'),
      /running the host's "\/bin\/sh" instead: .* can't be reached/,
    );
    await create('never', ['true'], { imagePullPolicy: 'Never' });
    await bench.podUntil('never', ({ status }) => status?.phase === 'Succeeded');
    await create('lacks', ['/no/such/program']);
    await bench.podUntil('lacks', waitsFor('ErrImagePull'));
    await create('lacks-too', ['/no/such/program'], { imagePullPolicy: 'Never' });
    await bench.podUntil('lacks-too', waitsFor('ErrImageNeverPull'));
  },
);

await t.test(
  'the kubelet reports InvalidImageName for a malformed image, and does not start a runAsNonRoot container as root',
  withAll,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    await bench.createPod('shouts', { containers: [container('NGINX', { command: sh('exit 0') })] });
    const shouts = await bench.podUntil('shouts', waitsFor('InvalidImageName'));
    test.match(shouts.status?.containerStatuses?.[0]?.state?.waiting?.message, /must be lowercase/);
    const careful = container('none', {
      command: sh('exit 0'),
      securityContext: { runAsNonRoot: true },
    });
    await bench.createPod('careful', { containers: [careful] });
    await bench.podUntil('careful', waitsFor('CreateContainerConfigError'));
  },
);

await t.test(
  "the kubelet honors the pull policy and the pod's pull secrets when it pulls the image for an image volume",
  withAll,
  async (test) => {
    const { image, secret } = await openPrivateRegistry(test);
    const bench = await openSandboxKubelet(test);
    await bench.client.resource(secrets).create(secret);
    const volumeMounts = [{ name: 'site', mountPath: '/usr/share/site', subPath: 'srv' }];
    const command = sh('cat /usr/share/site/index.html > /dev/termination-log');
    const containers = [container('none', { command, volumeMounts, imagePullPolicy: 'Never' })];
    const create = (name: string, pullPolicy: string): Promise<Pod> =>
      bench.createPod(name, {
        restartPolicy: 'Never',
        imagePullSecrets: [{ name: 'alice' }],
        volumes: [{ name: 'site', image: { reference: image, pullPolicy } }],
        containers,
      } as PodSpec);
    await create('waits', 'Never');
    await bench.podUntil('waits', waitsFor('ErrImageNeverPull'));
    await create('reads', 'IfNotPresent');
    const pod = await bench.podUntil('reads', ({ status }) => ['Succeeded', 'Failed'].includes(status?.phase ?? ''));
    test.equal(pod.status?.containerStatuses?.[0]?.state?.terminated?.message, 'hello');
  },
);

await t.test(
  'a sandbox node supports supplementalGroupsPolicy, and reports the user of a container',
  withAll,
  async (test) => {
    const { image, secret } = await openPrivateRegistry(test);
    const bench = await openSandboxKubelet(test);
    await bench.client.resource(secrets).create(secret);
    const securityContext = { supplementalGroups: [7], supplementalGroupsPolicy: 'Strict' };
    const spec = { securityContext, containers: [container(image)], imagePullSecrets: [{ name: 'alice' }] };
    await bench.createPod('strict', spec as PodSpec);
    const { status } = await bench.podUntil('strict', isReady);
    test.equal(status?.containerStatuses?.[0]?.user?.linux?.supplementalGroups?.at(-1), 7);
    const node = await bench.client.resource(nodes).get({ name: 'node-1' });
    test.same(node.status?.features, { supplementalGroupsPolicy: true });
  },
);
