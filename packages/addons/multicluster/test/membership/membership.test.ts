/**
 * These tests check the operations behind `flotilla clusters invite`, `join`, `leave` and `remove`. The parent cluster
 * is an in-memory API server behind HTTPS.
 */
import { X509Certificate } from 'node:crypto';
import {
  type ApiError,
  apiServices,
  clusterRoleBindings,
  clusterRoles,
  configMaps,
  forbidden,
  namespaces,
  secrets,
  serviceUnavailable,
  unauthorized,
} from '@flotilla/api';
import { type ApiClient, clientOver, createMemoryServer, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import * as addon from '@flotilla/multicluster';
import t, { type Test } from 'tap';
import { yieldToEventLoop } from '@flotilla/base';
import { readJson, sendJson } from '../../dist/clusters/json-http.js';
import { decodeMembershipFields, toMembership } from '../../dist/membership/membership.js';
import { merge } from '../support/fleet.ts';
import { parentKinds } from '../support/parent-kinds.ts';
import { answerFromMemory, closedAddress, createIdentity, serveHttps } from '../support/servers.ts';

const [identity, otherIdentity] = [await createIdentity(), await createIdentity()];
const clusterId = '0a1b2c3d-0000-4000-8000-123456789abc';
const token = 'abcdef.0123456789abcdef';
const shop = { namespace: 'clusternet-shop', name: 'shop' };
const { signal } = new AbortController();
const encoded = (pem: string): string => new X509Certificate(pem).raw.toString('base64url');
const invitationTo = (servers: readonly string[], ca = identity.ca): string =>
  `flotilla-child:${token}@${servers.join()}/${encoded(ca)}`;
const newParent = () => createMemoryServer({ customKinds: parentKinds });

function addCluster(client: ApiClient, metadata: typeof shop) {
  const { apiVersion, kind } = addon.managedClusters;
  return client.resource(addon.managedClusters).create({ apiVersion, kind, metadata, spec: { clusterId } });
}

async function startParent(t: Test, own = identity) {
  const server = newParent();
  const parent = {
    server,
    client: server.client(),
    registrations: [] as {
      readonly authorization: string | undefined;
      readonly spec: { clusterId: string };
      readonly secret: string;
    }[],
    answer: { namespace: 'clusternet-shop', token: 'child-token' } as unknown,
    rejection: undefined as ApiError | undefined,
  };
  const address = await serveHttps(t, own, async ({ request, response }) => {
    const isRegistration = request.url?.split('?')[0] === '/apis/proxies.clusternet.io/v1alpha1/registrations';
    if (isRegistration)
      parent.registrations.push({
        authorization: request.headers.authorization,
        ...((await readJson(request)) as { spec: { clusterId: string }; secret: string }),
      });
    if (parent.rejection) throw parent.rejection;
    return isRegistration
      ? sendJson(response, 201, parent.answer)
      : answerFromMemory(parent.client.transport, request, response);
  });
  const membership = { ...shop, servers: [address], authority: own.ca, token: 'child-token' };
  return Object.assign(parent, { address, membership, invitation: invitationTo([address], own.ca) });
}

async function newChild() {
  const child = createMemoryServer().client();
  await child
    .resource(clusterRoles)
    .create({ apiVersion: clusterRoles.apiVersion, kind: 'ClusterRole', metadata: { name: 'view' } });
  return child;
}

const adminBinding = (child: ApiClient) =>
  unlessNotFound(child.resource(clusterRoleBindings).get({ name: 'clusternet:parent-admins' }));

t.test(
  "createInvitation creates an expiring bootstrap token, and encodes it with the parent's addresses and CA certificate",
  async (t) => {
    const admin = createMemoryServer().client();
    const [servers, startMs] = [['10.0.0.1:6443', '[::1]:6443'], Date.now()];
    const invitation = await addon.createInvitation(admin, { servers, authority: identity.ca, ttlMs: 3_600_000 });
    const [, id, secret] = /^flotilla-child:([a-z0-9]{6})\.([a-z0-9]{16})@/.exec(invitation) ?? [];
    t.strictSame(addon.parseInvitation(` ${invitation}\n`), {
      token: `${id}.${secret}`,
      servers,
      authority: identity.ca,
    });
    const stored = await admin.resource(secrets).get({ namespace: 'kube-system', name: `bootstrap-token-${id}` });
    const { expiration = '', ...fields } = decodeMembershipFields(stored) as Record<string, string>;
    t.strictSame(
      [stored.type, fields],
      [
        'bootstrap.kubernetes.io/token',
        {
          'token-id': id,
          'token-secret': secret,
          'usage-bootstrap-authentication': 'true',
          'auth-extra-groups': 'system:bootstrappers:clusternet:register-cluster-token',
        },
      ],
    );
    t.ok(Date.parse(expiration) > startMs + 3_598_000 && Date.parse(expiration) <= Date.now() + 3_600_000);
    await t.rejects(addon.createInvitation(admin, { servers: ['a:1', 'parent'], authority: identity.ca, ttlMs: 1 }), {
      code: 'INVALID_OPTIONS',
      message: '"parent" is not HOST:PORT',
    });
  },
);

t.test('parseInvitation rejects a malformed invitation without quoting it in the error message', async (t) => {
  const whole = invitationTo(['a:1']);
  const message =
    /^this is not an invitation, or it is incomplete: run `flotilla clusters invite` in the parent, and copy the whole line$/;
  for (const text of [
    '',
    `x${whole}`,
    `${whole} x`,
    whole.slice(0, -20),
    whole.replace('abcdef.', 'abcde.'),
    invitationTo(['a:1', 'b']),
  ])
    t.throws(() => addon.parseInvitation(text), { code: 'INVALID_JOIN_STRING', message, cause: Error });
});

t.test('toMembership returns undefined if any field of the membership Secret is missing', async (t) => {
  const fields = { ...shop, servers: 'a:1,b:2', authority: 'PEM', token: 'secret' };
  t.strictSame(toMembership({ ...fields, id: clusterId }), { ...fields, servers: ['a:1', 'b:2'] });
  for (const name of Object.keys(fields)) t.equal(toMembership({ ...fields, [name]: '' }), undefined, name);
});

t.test(
  "joinParent registers at the first reachable server, stores the credential, and binds a role to the parent's administrators",
  async (t) => {
    const [parent, child] = [await startParent(t), await newChild()];
    const servers = [closedAddress, parent.address];
    const options = {
      invitation: invitationTo(servers),
      ...shop,
      id: clusterId,
      labels: { region: 'north' },
      adminRole: 'view',
    };
    t.equal(await addon.readMembership(child), undefined);
    const membership = { ...parent.membership, servers };
    t.strictSame([await addon.joinParent(child, options), await addon.readMembership(child)], [membership, membership]);
    t.strictSame(
      parent.registrations.map(({ authorization, spec }) => [authorization, spec]),
      [
        [
          `Bearer ${token}`,
          { clusterId, clusterName: 'shop', clusterNamespace: 'clusternet-shop', clusterLabels: { region: 'north' } },
        ],
      ],
    );
    const apiGroup = 'rbac.authorization.k8s.io';
    t.hasStrict(await adminBinding(child), {
      roleRef: { apiGroup, kind: 'ClusterRole', name: 'view' },
      subjects: [{ apiGroup, kind: 'Group', name: 'parent:system:masters' }],
    });
    t.ok(await child.resource(namespaces).get({ name: 'clusternet-system' }));
    t.ok(await child.resource(secrets).get({ namespace: 'clusternet-system', name: 'parent-cluster' }));
    await t.rejects(addon.joinParent(child, options), {
      code: 'ALREADY_JOINED',
      message: `this cluster has already joined ${servers.join()} as shop: run \`flotilla clusters leave\` first`,
    });

    for (const _ of ['once', 'again']) await addon.forgetParent(child);
    t.strictSame([await addon.readMembership(child), await adminBinding(child)], [undefined, undefined]);
    await addon.joinParent(child, { ...options, adminRole: undefined });
    t.equal(await adminBinding(child), undefined);
  },
);

t.test(
  'joinParent repeats an interrupted join with the same ID and secret, and uses a different secret for a different parent',
  async (t) => {
    const [parent, other, child] = [await startParent(t), await startParent(t, otherIdentity), await newChild()];
    for (const one of [parent, parent, other]) {
      one.rejection = serviceUnavailable('the hub is starting');
      await t.rejects(addon.joinParent(child, { invitation: one.invitation, name: 'shop' }), {
        code: 'PARENT_UNREACHABLE',
      });
    }
    const [[first, second], [foreign]] = [parent.registrations, other.registrations];
    t.match(first, { spec: { clusterId: /^[0-9a-f-]{36}$/ }, secret: /^[0-9a-f]{64}$/ });
    t.strictSame(second, first);
    t.not(foreign?.secret, first?.secret);
  },
);

t.test('a failed joinParent reports the reason, and leaves the cluster without a membership', async (t) => {
  const [parent, impostor, child] = [await startParent(t), await startParent(t, otherIdentity), await newChild()];
  const join = (options = {}) => addon.joinParent(child, { invitation: parent.invitation, name: 'shop', ...options });
  await t.rejects(join({ adminRole: 'absent' }), { code: 404, message: /"absent" not found/ });
  await t.rejects(join({ invitation: invitationTo([closedAddress, impostor.address]) }), {
    code: 'PARENT_UNREACHABLE',
    message: /^no server of the parent could be reached and verified:\n {2}.*ECONNREFUSED.*\n {2}.*certificate[^\n]*$/,
  });
  t.strictSame([parent.registrations, impostor.registrations], [[], []]);
  for (const answer of [null, { namespace: 'clusternet-shop' }, { token: 'child-token' }]) {
    parent.answer = answer;
    await t.rejects(join(), { code: 'PARENT_UNREACHABLE', message: "the parent's response contains no credential" });
  }
  parent.rejection = unauthorized();
  await t.rejects(join(), {
    code: 'TOKEN_REJECTED',
    message: 'the invitation has expired or was revoked: run `flotilla clusters invite` in the parent for a new one',
  });
  parent.rejection = forbidden({ group: '', resource: 'joining as' }, 'shop', 'the name is taken');
  await t.rejects(join(), { code: 403, message: /the name is taken/ });
  t.equal(await addon.readMembership(child), undefined);
});

t.test("untilConnected resolves once the parent reports the child's ManagedCluster as Ready", async (t) => {
  const { client, server, membership } = await startParent(t);
  await addCluster(client, shop);
  const statuses = ['Unknown', 'True'];
  let reads = 0;
  server.intercept = async ({ verb }) => {
    if (verb !== 'get' || reads++ === 0) return;
    await merge(
      client,
      addon.managedClusters,
      shop,
      { status: { conditions: [{ type: 'Ready', status: statuses.shift() }] } },
      { subresource: 'status' },
    );
  };
  await addon.untilConnected(membership, signal);
  t.equal(reads, 3);
});

t.test(
  "deregister deletes the child's ManagedCluster in the parent, and also succeeds if the child was already removed",
  async (t) => {
    const parent = await startParent(t);
    await addCluster(parent.client, shop);
    for (const _ of ['once', 'again']) await addon.deregister(parent.membership);
    t.strictSame(await addon.listChildren(parent.client), []);
    parent.rejection = unauthorized();
    await addon.deregister(parent.membership);
    await t.rejects(addon.deregister({ ...parent.membership, servers: [closedAddress] }), {
      code: 'PARENT_UNREACHABLE',
    });
  },
);

t.test('enableParent waits until both APIServices of the multicluster add-on are available', async (t) => {
  const server = createMemoryServer();
  const admin = server.client();
  let [watches, isEnabled] = [0, false];
  server.intercept = ({ verb }) => void (verb === 'watch' && watches++);
  const enabled = addon.enableParent(admin, signal).then(() => (isEnabled = true));
  for (const { type, object } of addon.hubRegistration({ port: 7443, authority: identity.ca }).slice(1)) {
    const { metadata } = object;
    await until(() => watches, { equals: 1 });
    watches = 0;
    await admin.resource(type).create({ apiVersion: type.apiVersion, kind: type.kind, ...object });
    await yieldToEventLoop();
    t.strictSame([isEnabled, watches], [false, 0], `it still waits for ${metadata.name}`);
    await merge(
      admin,
      apiServices,
      metadata,
      { status: { conditions: [{ type: 'Available', status: 'True' }] } },
      { subresource: 'status' },
    );
  }
  await enabled;
  t.strictSame((await admin.resource(configMaps).get({ namespace: 'kube-system', name: 'flotilla-addons' })).data, {
    multicluster: 'enabled',
  });
  t.equal(addon.agentAddon, 'multicluster-agent');
});

t.test(
  'without the multicluster add-on, listChildren returns no children and checkParent explains how to enable the add-on',
  async (t) => {
    const client = createMemoryServer().client();
    t.strictSame(await addon.listChildren(client), []);
    await t.rejects(addon.checkParent(client), {
      code: 'ADDON_DISABLED',
      message: 'the multicluster add-on is disabled: `flotilla clusters invite` enables it',
    });
    const asked: unknown[] = [];
    await addon.checkParent(
      clientOver(
        { ...client.transport, get: async (ref) => asked.push(ref) },
        { fieldManager: 'test', fence: undefined },
      ),
    );
    t.strictSame(asked, [{ group: 'proxies.clusternet.io', version: 'v1alpha1', resource: '' }]);
  },
);

t.test(
  'listChildren sorts child clusters by name in natural order, and findChild finds one by its exact name',
  async (t) => {
    const client = newParent().client();
    for (const [i, name] of ['shop-10', 'shop-9', 'depot'].entries())
      await addCluster(client, { namespace: `clusternet-${i}`, name });
    t.strictSame(
      (await addon.listChildren(client)).map(({ metadata }) => metadata.name),
      ['depot', 'shop-9', 'shop-10'],
    );
    t.equal((await addon.findChild(client, 'shop-9')).metadata.namespace, 'clusternet-1');
    await t.rejects(addon.findChild(client, 'shop'), {
      code: 'CLUSTER_NOT_FOUND',
      message: 'there is no child shop: see `flotilla clusters list`',
    });
  },
);

t.test("removeChild waits until the child's ClusterRegistrationRequest is deleted", async (t) => {
  const server = newParent();
  const [client, metadata] = [server.client(), { name: `clusternet-${clusterId}` }];
  const { apiVersion, kind } = addon.registrationRequests;
  const requests = client.resource(addon.registrationRequests);
  await requests.create({ apiVersion, kind, metadata, spec: { clusterId, clusterName: 'shop' } });
  await addCluster(client, shop);
  let watches = 0;
  server.intercept = async ({ verb }) =>
    void (verb === 'watch' && ++watches === 1 && (await requests.delete(metadata)));
  await addon.removeChild(client, 'shop', signal);
  t.strictSame([watches, await addon.listChildren(client)], [1, []]);
});

t.test('the waits for the add-on and for the agent fail when their time is up, or when they are aborted', async (t) => {
  const { client, membership } = await startParent(t);
  await addCluster(client, shop);
  await t.rejects(addon.untilConnected(membership, signal, 0), {
    code: 'TIMEOUT',
    message: /^timed out waiting for the agent to connect/,
  });
  const admin = createMemoryServer().client();
  await t.rejects(addon.enableParent(admin, signal, 0), { code: 'TIMEOUT', message: /add-on to start/ });
  await t.rejects(addon.enableParent(admin, AbortSignal.abort(new Error('interrupted'))), { message: 'interrupted' });
});
