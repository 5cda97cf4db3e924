/** Shapes with a growing number of connections, of users with rights of their own, or of custom kinds. */
import type { Dice } from '../dice.ts';
import type { Shape, State } from '../target.ts';
import { Answers, type Call, inParallel, openClient } from './client.ts';
import { defineKind, memoryLimitFor, prepareCluster } from './collections.ts';
import type { ApiSite } from './site.ts';

const usual = { users: 300, kinds: 20, connections: 100 };
const rbac = '/apis/rbac.authorization.k8s.io/v1';

const crowded: State<ApiSite> = {
  name: 'many users and kinds',
  async fill(site, factor) {
    await prepareCluster(site);
    await inParallel(usual.kinds * factor, 10, (index) => defineKind(site, `kind${index}s`, 'None'));
    await site.admin.json('POST', `${rbac}/clusterroles`, {
      metadata: { name: 'reader' },
      rules: [ruleFor('namespaces')],
    });
    await inParallel(usual.users * factor, 20, (index) =>
      site.admin.json(
        'POST',
        `${rbac}/${index % 2 ? 'clusterrolebindings' : 'namespaces/default/rolebindings'}`,
        bindingFor(`member-${index}`),
      ),
    );
  },
};

const ruleFor = (resource: string) => ({ apiGroups: [''], resources: [resource], verbs: ['get'] });
const bindingFor = (name: string) => ({
  metadata: { name },
  roleRef: { kind: 'ClusterRole', name: 'reader' },
  subjects: [{ kind: 'User', name }],
});
const asMember = (index: number) => ({ 'impersonate-user': `member-${index}` });
const accepting = (path: string, accept: string) => (): Call => ({ path, headers: { accept } });

/** The requests that every user sends once. */
const ofEachUser: Readonly<Record<string, (index: number) => Call>> = {
  'an allowed get': (index) => ({ path: '/api/v1/namespaces/default', headers: asMember(index) }),
  'a forbidden get': (index) => ({ path: '/api/v1/namespaces/default/secrets/any', headers: asMember(index) }),
  'a review of their rules': (index) => ({
    method: 'POST',
    path: '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews',
    headers: asMember(index),
    body: JSON.stringify({ spec: { namespace: 'default' } }),
  }),
  'a change of their binding': (index) => ({
    method: 'PATCH',
    path: `${rbac}/${index % 2 ? 'clusterrolebindings' : 'namespaces/default/rolebindings'}/member-${index}`,
    headers: { 'content-type': 'application/merge-patch+json' },
    body: JSON.stringify({ metadata: { annotations: { changed: String(performance.now()) } } }),
  }),
};

/** The documents that grow with the number of kinds. */
const documents: Readonly<Record<string, () => Call>> = {
  discovery: accepting('/apis/shapes.example/v1', 'application/json'),
  'aggregated discovery': accepting('/apis', 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'),
  'OpenAPI v2': accepting('/openapi/v2', 'application/json'),
  'OpenAPI v2 in protobuf': accepting('/openapi/v2', 'application/com.github.proto-openapi.spec.v2@v1.0+protobuf'),
  'the index of OpenAPI v3': accepting('/openapi/v3', 'application/json'),
  'OpenAPI v3': accepting('/openapi/v3/apis/shapes.example/v1', 'application/json'),
  metrics: accepting('/metrics', 'text/plain'),
};

let changeCount = 0;

export function populationShape(dice: Dice): Shape<ApiSite> {
  const protocol = dice.pick(['HTTP/1.1', 'HTTP/2']);
  const population = dice.pick(['users', 'kinds', 'kinds', 'connections']);
  const requests = { users: ofEachUser, kinds: documents, connections: { 'a get': accepting('/version', '*/*') } };
  const [request, callFor] = dice.pick(Object.entries(requests[population]));
  return {
    state: crowded,
    memoryLimitMiB: (factor) => memoryLimitFor(factor * 2 ** 20),
    description: `more ${population}: ${request}, ${protocol}`,
    async prepare(site, factor, scope) {
      // A new kind outdates the documents that the server has cached.
      if (population === 'kinds') await defineKind(site, `added${changeCount++}s`, 'None');
      const shared = openClient(scope, site.options, protocol);
      const count = population === 'kinds' ? 1 : usual[population] * factor;
      const clients = Array.from({ length: count }, () =>
        population === 'connections' ? openClient(scope, site.options, protocol) : shared,
      );
      return async () => {
        const answers = new Answers();
        await inParallel(count, population === 'connections' ? Infinity : 20, async (index) =>
          answers.read(
            await (clients[index] ?? shared).open(callFor(index)),
            request.includes('forbidden') ? [403] : [],
          ),
        );
        return answers.toString();
      };
    },
  };
}
