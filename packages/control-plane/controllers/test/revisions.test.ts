/** Kubernetes' controllers and ours recognize each other's ControllerRevisions. */
import t from 'tap';
import { toRevisionData, hasData } from '../dist/revisions/revision-history.js';

const data = toRevisionData({ spec: { containers: [{ name: 'c', image: 'i' }] }, metadata: { labels: { app: 'a' } } });
const written = (metadata: string): string =>
  `{"spec":{"template":{"$patch":"replace","metadata":{${metadata}},"spec":{"containers":[{"image":"i","name":"c"}]}}}}`;

t.test("the keys are in Go's order", async (t) => {
  t.equal(JSON.stringify(data), written('"labels":{"app":"a"}'));
});

t.test('a revision from before Kubernetes 1.34 has the same template', async (t) => {
  const old = (app: string) => ({
    data: JSON.parse(written(`"creationTimestamp":null,"labels":{"app":"${app}"}`)) as unknown,
  });
  t.ok(hasData(old('a'), data));
  t.notOk(hasData(old('b'), data));
});
