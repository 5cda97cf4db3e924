/** Tests the aggregated and legacy API discovery documents. */
import { apiGroup, apiGroupList, apiResourceList, apiVersions, groupDiscoveryList, kinds } from '@flotilla/api';
import t from 'tap';

void t.test('aggregated discovery lists every API group with its resources and subresources', (t) => {
  const [core] = groupDiscoveryList(kinds, 'core').items;
  t.same(core?.metadata, { creationTimestamp: null });
  const pods = core?.versions[0]?.resources.find(({ resource }) => resource === 'pods');
  t.hasStrict(pods, {
    responseKind: { group: '', version: 'v1', kind: 'Pod' },
    scope: 'Namespaced',
    singularResource: 'pod',
    shortNames: ['po'],
    categories: ['all'],
  });
  t.same(
    pods?.subresources?.map(({ subresource, responseKind, verbs }) => [
      subresource,
      responseKind.group,
      responseKind.kind,
      verbs,
    ]),
    [
      ['status', '', 'Pod', ['get', 'patch', 'update']],
      ['binding', '', 'Binding', ['create']],
      ['eviction', 'policy', 'Eviction', ['create']],
      ['log', '', 'Pod', ['get']],
      ['ephemeralcontainers', '', 'Pod', ['get', 'patch', 'update']],
      ['resize', '', 'Pod', ['get', 'patch', 'update']],
      ['attach', '', 'PodAttachOptions', ['create', 'get']],
      ['exec', '', 'PodExecOptions', ['create', 'get']],
      ['portforward', '', 'PodPortForwardOptions', ['create', 'get']],
      ['proxy', '', 'PodProxyOptions', ['create', 'delete', 'get', 'patch', 'update']],
    ],
  );
  const named = groupDiscoveryList(kinds, 'named');
  t.match(named, { kind: 'APIGroupDiscoveryList', apiVersion: 'apidiscovery.k8s.io/v2' });
  t.same(
    named.items.map(({ metadata }) => metadata.name),
    [...new Set(kinds.map(({ group }) => group))].filter((group) => group !== ''),
  );
  t.end();
});

void t.test('legacy discovery lists the API groups, versions and resources in separate documents', (t) => {
  const named = groupDiscoveryList(kinds, 'named').items;
  t.match(apiVersions('127.0.0.1:6443'), { kind: 'APIVersions', versions: ['v1'] });
  t.match(apiGroup(named, 'autoscaling'), {
    preferredVersion: { groupVersion: 'autoscaling/v2', version: 'v2' },
    versions: [{ version: 'v2' }, { version: 'v1' }],
  });
  t.equal(apiGroupList(named).groups.length, new Set(kinds.map(({ group }) => group)).size - 1);
  t.match(apiGroup(named, 'apps'), { kind: 'APIGroup', apiVersion: 'v1', name: 'apps' });
  t.equal(apiGroup(named, 'batch.example'), undefined);
  t.equal(apiResourceList(kinds, 'apps/v2'), undefined);
  const resources = apiResourceList(kinds, 'v1')?.resources ?? [];
  t.match(
    resources.find(({ name }) => name === 'pods/eviction'),
    { group: 'policy', version: 'v1', kind: 'Eviction', namespaced: true },
  );
  t.match(
    resources.find(({ name }) => name === 'nodes'),
    { namespaced: false, singularName: 'node', shortNames: ['no'] },
  );
  const status = resources.find(({ name }) => name === 'pods/status') ?? {};
  t.notOk('group' in status, 'a subresource of the same group names none');
  const scale = apiResourceList(kinds, 'apps/v1')?.resources.find(({ name }) => name === 'deployments/scale');
  t.match(scale, { group: 'autoscaling', version: 'v1', kind: 'Scale' });
  t.end();
});

void t.test('legacy discovery has the hash of the storage version for each stored resource', (t) => {
  const hashOf = (apiVersion: string, resource: string): string | undefined =>
    apiResourceList(kinds, apiVersion)?.resources.find(({ name }) => name === resource)?.storageVersionHash;
  t.equal(hashOf('v1', 'pods'), 'xPOwRZ+Yhw8=', 'as kube-apiserver reports it');
  t.equal(hashOf('events.k8s.io/v1', 'events'), hashOf('v1', 'events'));
  t.equal(hashOf('autoscaling/v1', 'horizontalpodautoscalers'), hashOf('autoscaling/v2', 'horizontalpodautoscalers'));
  for (const unstored of ['pods/status', 'bindings', 'componentstatuses']) t.equal(hashOf('v1', unstored), undefined);
  t.end();
});
