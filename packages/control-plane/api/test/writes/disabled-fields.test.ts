/** Tests that writes drop the fields of a pod spec whose feature gate is off, as kube-apiserver does. */
import t from 'tap';
import { fromKubeApiserver } from '@flotilla/api';
import { created, kindOf, objectOf, write } from '../support/writes.ts';

const labels = { a: 'b' };
const signaled = { name: 'c', image: 'i', lifecycle: { stopSignal: 'SIGHUP' } };

/**
 * Returns one object for each kind that has a pod spec. Each object uses `container` both as a regular container and as
 * an init container.
 */
function objectsWithContainer(container: object): readonly ReturnType<typeof objectOf>[] {
  const spec = { containers: [container], initContainers: [{ ...container, name: 'init' }] };
  const template = { metadata: { labels }, spec };
  const job = { spec: { template: { spec: { ...spec, restartPolicy: 'Never' } } } };
  return [
    objectOf('v1 Pod', { spec }),
    objectOf('v1 PodTemplate', { template }),
    objectOf('v1 ReplicationController', { spec: { template } }),
    ...['DaemonSet', 'Deployment', 'ReplicaSet', 'StatefulSet'].map((kind) =>
      objectOf(`apps/v1 ${kind}`, { spec: { selector: { matchLabels: labels }, template } }),
    ),
    objectOf('batch/v1 Job', job),
    objectOf('batch/v1 CronJob', { spec: { schedule: '@daily', jobTemplate: job } }),
  ];
}

for (const body of objectsWithContainer(signaled)) {
  t.test(
    `the disabled stopSignal field is dropped from a ${body.kind}, but managedFields still lists it under the field manager that sent it`,
    async (t) => {
      const stored = created(body);
      const patched = write(kindOf(body), stored, { verb: 'strategic', body });
      const imported = fromKubeApiserver(Buffer.from(JSON.stringify(body)));
      t.notMatch(JSON.stringify([stored, patched, imported]), /"lifecycle"/u);
      t.equal(patched.metadata.generation, 1);
      const entry = patched.metadata.managedFields?.find(({ manager }) => manager === 'strategic');
      t.match(JSON.stringify(entry), /"f:stopSignal"/u);
    },
  );
}

t.test('the stopSignal of a new ephemeral container is dropped', async (t) => {
  const pod = objectOf('v1 Pod', { spec: { containers: [{ name: 'c', image: 'i' }] } });
  const body = { spec: { ephemeralContainers: [{ ...signaled, name: 'debug' }] } };
  const patched = write(kindOf(pod), created(pod), { verb: 'strategic', subresource: 'ephemeralcontainers', body });
  t.notMatch(JSON.stringify(patched), /"lifecycle"/u);
});

t.test('a container keeps its lifecycle hooks when its stopSignal is dropped', async (t) => {
  const lifecycle = { preStop: { sleep: { seconds: 1 } }, stopSignal: 'SIGHUP' };
  const stored = created(objectOf('v1 Pod', { spec: { containers: [{ ...signaled, lifecycle }] } }));
  t.match(JSON.stringify(stored), '"lifecycle":{"preStop":{"sleep":{"seconds":1}}}');
});
