/** Tests the OpenAPI v3 index, which lists the hashed URL of the document for each API group version. */
import { type Kind, kinds, loadDescriptions, openApiDocument, openApiHash } from '@flotilla/api';
import t from 'tap';
import { indexPaths } from '../../dist/discovery/openapi-index.js';

t.test(
  'the OpenAPI v3 index lists one document per group version, with the hash of its content in the URL',
  async (t) => {
    const paths = await indexPaths(kinds);
    const [, ...named] = new Set(kinds.map(({ apiVersion }) => apiVersion));
    t.same(Object.keys(paths), ['api/v1', ...named.map((apiVersion) => `apis/${apiVersion}`)]);
    const document = openApiDocument(kinds, 'apps/v1', await loadDescriptions());
    t.equal(
      paths['apis/apps/v1']?.serverRelativeURL,
      `/openapi/v3/apis/apps/v1?hash=${document && openApiHash(document)}`,
    );
  },
);

t.test(
  'when the set of kinds changes, the OpenAPI v3 index regenerates only the documents of the affected group versions',
  async (t) => {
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
  },
);
