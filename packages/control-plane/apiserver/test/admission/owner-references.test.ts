/**
 * Tests the OwnerReferencesPermissionEnforcement admission plugin, which checks a user's permissions when the user sets
 * owner references.
 */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { configMaps } from '../support/objects.ts';

const cluster = await startCluster({
  admissionPlugins: { enabled: ['OwnerReferencesPermissionEnforcement'], disabled: [] },
});
t.teardown(() => cluster.stop());
const admin = cluster.client();
const apiGroup = 'rbac.authorization.k8s.io';
const access = `/apis/${apiGroup}/v1/namespaces/default`;

t.test(
  "setting an owner reference requires permission to delete the object, and blockOwnerDeletion requires permission to update the owner's finalizers",
  async (t) => {
    const metadata = { name: 'writer' };
    const rules: object[] = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['create', 'patch'] }];
    await admin.create(`${access}/roles`, { metadata, rules });
    await admin.create(`${access}/rolebindings`, {
      metadata,
      roleRef: { apiGroup, kind: 'Role', name: 'writer' },
      subjects: [{ apiGroup, kind: 'User', name: 'ann' }],
    });
    const grant = (rule: object) => {
      rules.push(rule);
      return admin.patch(`${access}/roles/writer`, { rules });
    };
    const ann = cluster.client(await cluster.authority.client('ann'));
    const own = async (more: object): Promise<unknown> => {
      const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web', uid: '1', ...more }];
      const { code, json } = await ann.patch(`${configMaps}/owned`, { metadata: { ownerReferences } });
      return code === 200 ? 'allowed' : `${code} ${json.message}`;
    };
    t.equal((await ann.create(configMaps, { metadata: { name: 'owned' } })).code, 201);
    t.match(await own({}), /^403 .*cannot set an ownerRef on a resource you can't delete/u);
    await grant({ apiGroups: [''], resources: ['configmaps'], verbs: ['delete'] });
    t.equal(await own({}), 'allowed');

    const blocking = { blockOwnerDeletion: true };
    t.match(await own(blocking), /^403 .*a resource you can't set finalizers on/u);
    await grant({
      apiGroups: ['apps'],
      resources: ['deployments/finalizers'],
      verbs: ['update'],
      resourceNames: ['web'],
    });
    t.match(await own({ ...blocking, name: 'other' }), /^403 .*a resource you can't set finalizers on/u);
    t.match(await own({ ...blocking, kind: 'Unknown' }), /^403 .*cannot find RESTMapping/u);
    t.equal(await own(blocking), 'allowed');
  },
);
