import t from 'tap';
import { events, type Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Image, ImageService } from '@flotilla/cri';
import { main, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';

/** A node's images and a registry that has `registry`; the processes themselves need none. */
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

t.test('an image is pulled when the node lacks it, or always', async (t) => {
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
});

t.test('a pod whose image cannot be had says why, and tries again with a back-off', async (t) => {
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
});
