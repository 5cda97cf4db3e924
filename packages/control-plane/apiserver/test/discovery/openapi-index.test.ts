/** Tests the OpenAPI v3 index, which lists the hashed URL of the document for each API group version. */
import { createHash } from 'node:crypto';
import { type Kind, atOnce, configMaps, kinds, loadDescriptions, openApiDocument } from '@flotilla/api';
import t from 'tap';
import { generateDocument, indexPaths } from '../../dist/discovery/openapi-index.js';
import { createOpenApiV2 } from '../../dist/discovery/openapi-v2.js';
import type { Exchange } from '../../dist/http/exchange.js';
import { countInTurns } from '../support/turns.ts';

t.test(
  'the OpenAPI v3 index lists one document per group version, with the hash of its content in the URL',
  async (t) => {
    const paths = await indexPaths(kinds);
    const [, ...named] = new Set(kinds.map(({ apiVersion }) => apiVersion));
    t.same(Object.keys(paths), ['api/v1', ...named.map((apiVersion) => `apis/${apiVersion}`)]);
    const document = atOnce(openApiDocument(kinds, 'apps/v1', await loadDescriptions()));
    const hash = createHash('sha256').update(JSON.stringify(document)).digest('hex').toUpperCase();
    t.equal(paths['apis/apps/v1']?.serverRelativeURL, `/openapi/v3/apis/apps/v1?hash=${hash}`);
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

t.test('the OpenAPI documents of 600 kinds are generated in slices', async (t) => {
  const version2 = (accept: string) => (many: readonly Kind[]) =>
    createOpenApiV2(many)({ request: { headers: { accept } } } as Exchange, []);
  const generators = {
    v3: (many: readonly Kind[]) => generateDocument(many, 'v1'),
    v2: version2('application/json'),
    'v2 in protobuf': version2('application/com.github.proto-openapi.spec.v2.v1.0+protobuf'),
  };
  for (const [name, generate] of Object.entries(generators)) {
    const { total, mostInTurn } = await countInTurns(async (count) => {
      const many = Array.from({ length: 600 }, (_, index): Kind => {
        let isRendered = false;
        return {
          ...configMaps,
          get plural() {
            if (!isRendered) count();
            isRendered = true;
            return `things${index}`;
          },
        };
      });
      await generate(many);
    });
    t.ok(
      total === 600 && mostInTurn <= 200,
      `${name}: the paths of ${mostInTurn} of ${total} kinds were rendered in one turn`,
    );
  }
});
