import { type Kind, kinds, loadDescriptions, openApiDocument, openApiHash } from '@flotilla/api';
import t from 'tap';
import { indexPaths } from '../../dist/discovery/openapi-index.js';

t.test('the index names a document a group and version, tagged with its content', async (t) => {
  const paths = await indexPaths(kinds);
  const [, ...named] = new Set(kinds.map(({ apiVersion }) => apiVersion));
  t.same(Object.keys(paths), ['api/v1', ...named.map((apiVersion) => `apis/${apiVersion}`)]);
  const document = openApiDocument(kinds, 'apps/v1', await loadDescriptions());
  t.equal(
    paths['apis/apps/v1']?.serverRelativeURL,
    `/openapi/v3/apis/apps/v1?hash=${document && openApiHash(document)}`,
  );
});

t.test('a change of the kinds makes only the documents of their group version again', async (t) => {
  const read = new Set<string>();
  const watched = kinds
    .filter(({ group }) => group === 'policy' || group === 'batch')
    .map((kind): Kind => ({
      ...kind,
      get model() {
        read.add(kind.group);
        return kind.model;
      },
    }));
  const before = await indexPaths(watched);
  read.clear();
  const last = watched.findLast(({ group }) => group === 'batch');
  const after = await indexPaths(watched.filter((kind) => kind !== last));
  t.same([...read], ['batch']);
  t.same(after['apis/policy/v1'], before['apis/policy/v1']);
  t.notSame(after['apis/batch/v1'], before['apis/batch/v1']);
});
