/** Tests that ControllerRevisions are compatible between Flotilla's controllers and those of Kubernetes. */
import t from 'tap';
import { toRevisionData, hasData } from '../dist/revisions/revision-history.js';

const data = toRevisionData({ spec: { containers: [{ name: 'c', image: 'i' }] }, metadata: { labels: { app: 'a' } } });
const written = (metadata: string): string =>
  `{"spec":{"template":{"$patch":"replace","metadata":{${metadata}},"spec":{"containers":[{"image":"i","name":"c"}]}}}}`;

t.test('toRevisionData sorts JSON keys in the same order as Go', async (t) => {
  t.equal(JSON.stringify(data), written('"labels":{"app":"a"}'));
});

t.test(
  'hasData ignores the creationTimestamp: null in a ControllerRevision written before Kubernetes 1.34',
  async (t) => {
    const old = (app: string) => ({
      data: JSON.parse(written(`"creationTimestamp":null,"labels":{"app":"${app}"}`)) as unknown,
    });
    t.ok(hasData(old('a'), data));
    t.notOk(hasData(old('b'), data));
  },
);
