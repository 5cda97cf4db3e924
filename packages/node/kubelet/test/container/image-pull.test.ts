/**
 * Tests the kubelet's image pull policies and pull back-off, and when a pod may run the host's programs instead of an
 * image.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { events, namespaces, pods, type Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Image, ImageService } from '@flotilla/cri';
import { main, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';

/**
 * Returns a fake image service and the list of its pulls. `node` names the images that are present, and `registry`
 * those that can be pulled. The test's processes do not use the images.
 */
function imagesOf(node: readonly string[], registry: readonly string[]) {
  const present = new Map(node.map((name) => [name, imageOf(name)]));
  const pulls: string[] = [];
  const service: ImageService = {
    listImages: () => Promise.resolve({ images: [...present.values()] }),
    imageStatus({ image: { image } }) {
      const found = present.get(image);
      return Promise.resolve(found ? { image: found } : {});
    },
    pullImage({ image: { image } }) {
      pulls.push(image);
      if (!registry.includes(image)) return Promise.reject(new OperatingError('IMAGE_PULL_FAILED', 'manifest unknown'));
      present.set(image, imageOf(image));
      return Promise.resolve({ image_ref: imageOf(image).id });
    },
    removeImage: ({ image: { image } }) => Promise.resolve(void present.delete(image)),
    imageFsInfo: () => Promise.resolve({ image_filesystems: [] }),
  };
  return { service, pulls };
}

function imageOf(name: string): Image {
  return { id: `id-of-${name}`, repo_tags: [name], repo_digests: [], size: 1, username: '', pinned: false };
}

const waitsFor = (reason: string) => (pod: Pod) =>
  pod.status?.containerStatuses?.[0]?.state?.waiting?.reason === reason;

async function reasonsOf(bench: KubeletBench, pod: string): Promise<readonly string[]> {
  const { items } = await bench.client.resource(events).list({ namespace: 'default' });
  const own = items.filter(({ involvedObject }) => involvedObject.name === pod);
  const inOrder = own.sort((a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion));
  return inOrder.map(({ reason }) => reason ?? '');
}

t.test(
  'the kubelet pulls an image only if it is missing under IfNotPresent, and every time under Always',
  async (t) => {
    const { service, pulls } = imagesOf(['here:1'], ['here:1', 'there:1']);
    const bench = await openKubelet(t, { images: service });
    const run = async (name: string, image: string, imagePullPolicy: string): Promise<void> => {
      const container = main(sh('exit 0'), { image, imagePullPolicy });
      await bench.createPod(name, { restartPolicy: 'Never', containers: [container] });
      await bench.podUntil(name, ({ status }) => status?.phase === 'Succeeded');
    };
    await run('present', 'here:1', 'IfNotPresent');
    t.same(pulls, []);
    await run('absent', 'there:1', 'IfNotPresent');
    t.same(pulls, ['there:1']);
    await run('always', 'here:1', 'Always');
    t.same(pulls, ['there:1', 'here:1']);
    t.same((await reasonsOf(bench, 'absent')).slice(0, 4), ['Pulling', 'Pulled', 'Created', 'Started']);
  },
);

t.test(
  "the kubelet reports why an image is unavailable in the pod's status, and backs off after a failed pull",
  async (t) => {
    const { service, pulls } = imagesOf([], []);
    const bench = await openKubelet(t, { images: service });
    const absent = (imagePullPolicy: string) => [main(sh('exit 0'), { image: 'absent:1', imagePullPolicy })];
    await bench.createPod('never', { containers: absent('Never') });
    await bench.createPod('pulls', { containers: absent('IfNotPresent') });
    await bench.podUntil('never', waitsFor('ErrImageNeverPull'));
    const pod = await bench.podUntil('pulls', waitsFor('ErrImagePull'));
    t.match(pod.status, {
      phase: 'Pending',
      containerStatuses: [{ state: { waiting: { message: 'manifest unknown' } } }],
    });
    await bench.podUntil('pulls', waitsFor('ImagePullBackOff'));
    t.same(pulls, ['absent:1']);
  },
);

const hasSucceeded = ({ status }: Pod): boolean => status?.phase === 'Succeeded';

t.test(
  'the process runtime runs a program installed on the host only if the container\'s image is "none", and fails to pull any other image',
  async (t) => {
    const bench = await openKubelet(t);
    for (const image of ['none', 'bussybox']) {
      await bench.createPod(image, { restartPolicy: 'Never', containers: [main(sh('exit 0'), { image })] });
    }
    await bench.podUntil('none', hasSucceeded);
    t.same((await reasonsOf(bench, 'none')).slice(0, 1), ['Created'], 'nothing is pulled');
    const { status } = await bench.podUntil('bussybox', waitsFor('ErrImagePull'));
    t.match(status?.containerStatuses?.[0]?.state?.waiting?.message, /has no images: set the image to "none"/);
  },
);

t.test(
  'baseline and restricted Pod Security forbid running a program installed on the host, both with the image "none" and as a fallback for a missing image',
  async (t) => {
    const bench = await openKubelet(t, { imageFallback: true });
    for (const level of ['privileged', 'baseline', 'restricted']) {
      const metadata = { name: level, labels: { 'pod-security.kubernetes.io/enforce': level } };
      await bench.client.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata, spec: {} });
      for (const image of ['none', 'bussybox']) {
        const spec = { nodeName: 'node-1', restartPolicy: 'Never', containers: [main(sh('exit 0'), { image })] };
        const key = { namespace: level, name: image };
        const resource = bench.client.resource(pods);
        await resource.create({ apiVersion: 'v1', kind: 'Pod', metadata: key, spec } as Pod);
        const isRefused = waitsFor('HostProgramsRefused');
        const pod = await until<Pod>(() =>
          resource.get(key).then((one) => (hasSucceeded(one) || isRefused(one)) && one),
        );
        t.equal(hasSucceeded(pod), level === 'privileged', `${image} in ${level}`);
      }
    }
  },
);
