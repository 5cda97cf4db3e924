/**
 * Tests that the multicluster add-on withstands malicious child clusters and malicious callers. The parent is a default
 * `flotilla up` cluster that has also joined itself as a well-behaved child named `self`.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { type RequestOptions, request } from 'node:https';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { apiServices, namespaces } from '@flotilla/api';
import { createApiClient, createMemoryServer, loadKubeconfig, unlessNotFound } from '@flotilla/api-client';
import { createTaskGroup, systemClock } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import * as addon from '@flotilla/multicluster';
import t from 'tap';
import { startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';

const direct = (name: string): string => `${addon.socketPath(name)}/proxy/direct`;
const clustersApi = '/apis/clusters.clusternet.io/v1beta1';
const configMapsPath = '/api/v1/namespaces/default/configmaps';

t.test(
  'a multicluster parent withstands malicious child clusters and callers',
  { skip: missingTools('kubectl') },
  async (t) => {
    const cluster = await startCluster(t, { isDefault: true });
    const access = await loadKubeconfig(cluster.kubeconfig);
    const admin = createApiClient({ ...access, transport: 'rest' });
    t.teardown(() => admin.close());
    const clusters = (...args: string[]) => cluster.flotilla('clusters', ...args);
    const kubectl = async (line: string) => (await cluster.kubectl(...line.split(' '))).stdout.trim();

    /**
     * The options of a request to the parent's API server. If `token` is absent, the request is sent as the
     * administrator. If it is empty, the request is anonymous.
     */
    type Call = Pick<RequestOptions, 'method'> & {
      readonly token?: string;
      readonly body?: string;
      readonly headers?: Record<string, string>;
    };
    async function open(path: string, { token, body, ...options }: Call = {}): Promise<IncomingMessage> {
      const tls = token === undefined ? access.tls : { ca: access.tls?.ca };
      const headers = {
        'content-type': 'application/json',
        ...options.headers,
        ...(token && { authorization: `Bearer ${token}` }),
      };
      const sent = request(access.server, { ...tls, ...options, path, headers }).end(body);
      return ((await once(sent, 'response')) as [IncomingMessage])[0];
    }
    async function call(path: string, options?: Call) {
      const response = await open(path, options);
      return { code: response.statusCode, headers: response.headers, text: await text(response) };
    }
    const untilAnswers = (path: string) =>
      until(`${path} answers`, async () => (await call(path)).code, { equals: 200 });

    t.match(await clusters('remove', 'self'), { code: 1, stderr: 'flotilla clusters invite' });
    const invitation = /^flotilla clusters join (\S+)\n$/.exec((await clusters('invite')).stdout)?.[1] ?? '';
    t.match(await clusters('join', invitation, '--name', 'self', '--admin-role', 'view'), {
      code: 0,
      stdout: 'joined as self',
    });
    const self = await addon.findChild(admin, 'self');
    const joinAs = (name: string, more: Partial<addon.JoinOptions> = {}, child = createMemoryServer().client()) =>
      addon.joinParent(child, { invitation, name, ...more });
    const evil = await joinAs('evil', { namespace: 'clusternet-5l82l' });
    const tunnelOf = (child: addon.Membership) =>
      addon.openTunnel(new URL(access.server).host, child, new AbortController().signal);

    await t.test(
      "a joining child cluster cannot claim another child's name, ID or namespace, or set a reserved label",
      async (t) => {
        await t.rejects(joinAs('self'), /the name self is taken/);
        await t.rejects(joinAs('self', { id: self.spec.clusterId }), /another child has this ID/);
        await t.rejects(joinAs(self.spec.clusterId), /clusterName/);
        await t.rejects(joinAs('x', { namespace: self.metadata.namespace }), /is or was another child's/);
        await t.rejects(joinAs('x', { namespace: 'clusternet-reserved' }), /already exists/);
        await t.rejects(joinAs('x', { namespace: 'production' }), /clusterNamespace/);
        await t.rejects(joinAs('x', { labels: { [addon.clusterLabels.name]: 'self' } }), /only the parent sets/);
        await t.rejects(joinAs('x', { labels: { 'a b': 'c' } }), /Invalid value/);
        const twins = await Promise.allSettled([joinAs('twin'), joinAs('twin'), joinAs('twin')]);
        t.equal(twins.filter(({ status }) => status === 'fulfilled').length, 1);
        t.equal(
          (await admin.resource(addon.registrationRequests).list()).items.length,
          3,
          'denied requests are deleted',
        );
        const push = { type: 'application/merge-patch+json', body: { spec: { syncMode: 'Push' } } } as const;
        await t.rejects(admin.resource(addon.managedClusters).patch(evil, push), /only Pull is supported/);
      },
    );

    await t.test(
      'an interrupted join of a child cluster can be repeated, and deleting its registration request revokes its credential',
      async (t) => {
        const child = createMemoryServer();
        child.intercept = ({ body }) => {
          if (JSON.stringify(body ?? '').includes('"token"')) throw new Error('interrupted');
        };
        await t.rejects(joinAs('again', {}, child.client()), /interrupted/);
        child.intercept = () => undefined;
        await t.rejects(joinAs('other', {}, child.client()), /had other flags/);
        const { token } = await joinAs('again', {}, child.client());
        await t.rejects(joinAs('again', {}, child.client()), { code: 'ALREADY_JOINED' });
        await kubectl(`delete clsrr clusternet-${(await addon.findChild(admin, 'again')).spec.clusterId}`);
        await until('the credential is revoked', async () => (await call('/api', { token })).code, { equals: 401 });
      },
    );

    await t.test(
      "neither a child cluster's token nor an invitation token gives access to anything of another child",
      async (t) => {
        const [own, other] = [`namespaces/${evil.namespace}`, `namespaces/${self.metadata.namespace}`];
        const apps = '/apis/apps.clusternet.io/v1alpha1';
        t.match(await call(`${apps}/${own}/descriptions`, { token: evil.token }), { code: 200 });
        const forbidden = [
          ['GET', `${clustersApi}/clusterregistrationrequests`],
          ['POST', `${clustersApi}/clusterregistrationrequests`],
          ['GET', `${clustersApi}/managedclusters`],
          ['DELETE', `${clustersApi}/${other}/managedclusters/self`],
          ['PUT', `${clustersApi}/${other}/managedclusters/self/status`],
          ['PATCH', `${clustersApi}/${own}/managedclusters/evil`],
          ['POST', `${clustersApi}/${own}/managedclusters`],
          ['GET', `${apps}/${other}/descriptions`],
          ['GET', `${apps}/manifests`],
          ['POST', `${apps}/${own}/subscriptions`],
          ['GET', '/apis/shadow/v1alpha1/secrets'],
          ['GET', `/api/v1/namespaces/clusternet-children/secrets/${self.metadata.namespace}`],
          ['POST', `/api/v1/${own}/pods`],
          ['GET', `${direct('self')}/version`],
          ['GET', `${addon.socketPath('self')}%2Fproxy%2Fdirect/version`],
        ] as const;
        for (const token of [evil.token, addon.parseInvitation(invitation).token])
          for (const [method, path] of forbidden)
            t.match(await call(path, { method, token }), { code: 403 }, `${method} ${path}`);
        await t.rejects(tunnelOf({ ...evil, name: 'self' }), /only a child's own agent/);
        const stored = await addon.findChild(admin, 'evil');
        const relabeled = await call(`${clustersApi}/${own}/managedclusters/evil/status`, {
          method: 'PUT',
          token: evil.token,
          body: JSON.stringify({ ...stored, metadata: { ...stored.metadata, labels: { region: 'stolen' } } }),
        });
        t.match(String(relabeled.code), /200|409/, 'the parent may just have marked it as silent');
        t.notMatch(relabeled.text, 'stolen');
      },
    );

    await t.test(
      'a user who accesses a child through the parent needs permission in the parent, and has only the rights that the child grants',
      async (t) => {
        await kubectl('create serviceaccount jane');
        const token = await kubectl('create token jane');
        const path = direct('self') + configMapsPath;
        t.match(await call(path, { token: '' }), { text: /Forbidden|Unauthorized/ });
        t.match(await call(path, { token }), { code: 403, text: 'sockets/proxy' });
        await kubectl(
          'create clusterrole visit --verb * --resource sockets.proxies.clusternet.io/proxy --resource-name self',
        );
        await kubectl('create clusterrolebinding visit --clusterrole visit --serviceaccount default:jane');
        const jane = 'parent:system:serviceaccount:default:jane';
        const headers = { 'x-flotilla-visitor': 'root,system%3Amasters', 'x-remote-group': 'system:masters' };
        t.match(await call(path, { token, headers }), { code: 403, text: jane });
        t.match(await call(path.replace('direct', 'relayed'), { token, headers }), { code: 400 });
        t.match(await call(path, { token, headers: { 'impersonate-user': 'root' } }), {
          code: 403,
          text: 'impersonate',
        });
        for (const up of ['/../../../', '%2F..%2F..%2F..%2F', '/%2e%2e/%2e%2e/%2e%2e/'])
          t.match(await call(`${direct('self')}${up}evil/proxy/direct/version`, { token }), {
            code: 403,
            text: 'sockets/proxy',
          });
        const body = `DELETE /api/v1/namespaces/default/serviceaccounts/jane HTTP/1.1\r\nhost: localhost\r\n\r\n`;
        t.match(await call(`${direct('self')}/version`, { token, body, headers: { 'transfer-encoding': 'chunked' } }), {
          code: 200,
        });
        const upgrade = { connection: 'Upgrade', upgrade: 'SPDY/3.1' };
        t.match(await call(`${direct('self')}/api/v1/namespaces/default/pods/a/exec`, { token, headers: upgrade }), {
          code: 403,
          text: jane,
          headers: { connection: 'close' },
        });
        await kubectl(`create rolebinding jane --clusterrole view --user ${jane}`);
        t.match(await call(path, { token }), { code: 200 });

        t.match(await call(direct(self.spec.clusterId) + configMapsPath), { code: 200 });
        t.match(await call(`${addon.socketPath('self')}/proxy/http/127.0.0.1:1/`), {
          code: 400,
          text: 'dials nothing',
        });
        const file = join(cluster.directory, 'self.json');
        writeFileSync(file, (await clusters('kubeconfig', 'self')).stdout);
        t.match(await cluster.flotilla('get', 'secrets', '--kubeconfig', file), {
          code: 1,
          stderr: 'parent:flotilla-admin',
        });
      },
    );

    await t.test(
      'watches that a client abandons through the parent are closed in the child, and the tunnel stays open',
      async (t) => {
        const path = `${direct('self')}/api/v1/namespaces/default/serviceaccounts?watch=true`;
        const watches = async () =>
          (await call('/metrics')).text.match(
            /^apiserver_longrunning_requests.*"serviceaccounts".*"namespace".* (\d+)$/m,
          )?.[1];
        const kept = await open(path);
        for (let i = 0; i < sized({ small: 10, full: 1_500 }); i++) (await open(path)).destroy();
        await until('only one watch is left', watches, { equals: '1' });
        t.notOk(kept.complete);
        kept.destroy();
      },
    );

    await t.test(
      "a malicious child agent never sees a caller's credentials, and its responses cannot harm the parent or the caller",
      async (t) => {
        let [answer, heard] = ['', ''];
        const onVisit = (connection: Duplex) =>
          connection.once('data', (bytes) => {
            heard = String(bytes);
            connection.end(answer);
          });
        const [group, socket] = [createTaskGroup(), await tunnelOf(evil)];
        t.teardown(() => group.close());
        group.run('agent', (signal) =>
          addon.runAgentEnd(socket, { onVisit, onServers: () => undefined, clock: systemClock, signal }),
        );
        const visit = (head: string) => {
          answer = `HTTP/1.1 ${head}\r\n\r\n`;
          return call(`${direct('evil')}/`, { headers: { cookie: 'secret', authorization: 'Bearer secret' } });
        };
        const { headers } = await visit('302 Found\r\nlocation: /api\r\nset-cookie: a=b\r\ncontent-type: text/html');
        t.match(heard, 'flotilla-admin');
        t.notMatch(heard, 'secret');
        t.strictSame(
          [headers.location, headers['set-cookie'], headers['content-security-policy']],
          [undefined, undefined, 'sandbox'],
        );
        const protocols = `base64url.bearer.authorization.k8s.io.${Buffer.from('secret').toString('base64url')}, v5.k8s.io`;
        await call(`${direct('evil')}/`, {
          headers: { connection: 'Upgrade', upgrade: 'websocket', 'sec-websocket-protocol': protocols },
        });
        t.match(heard, 'v5.k8s.io');
        t.notMatch(heard, 'bearer', "a browser's token in a WebSocket subprotocol does not cross");
        for (const head of [
          '101 OK\r\nconnection: upgrade\r\nupgrade: x',
          '101 OK',
          '100 Continue',
          '000 OK',
          'x',
          `200 OK\r\na: ${'a'.repeat(1e5)}`,
        ])
          t.match(await visit(head), { code: 503 }, head.slice(0, 6));
        const noisy = await tunnelOf(evil);
        await once(noisy.resume().end(randomBytes(4_096)), 'close');
        t.match(await call(`${direct('self')}/version`), { code: 200 });
      },
    );

    await t.test(
      "a child cluster refuses to join a parent with an untrusted certificate, and the child's agent rejects an untrusted local API server",
      async (t) => {
        const validity = { notBefore: new Date(0), notAfter: new Date('2049-01-01') };
        const { certificate: ca } = await makeCertificate({
          subject: { commonName: 'other' },
          purpose: { type: 'authority' },
          ...validity,
        });
        const forged = await addon.createInvitation(admin, { servers: evil.servers, authority: ca, ttlMs: 3_600_000 });
        await t.rejects(joinAs('x', { invitation: forged }), { code: 'PARENT_UNREACHABLE', message: /certificate/ });
        await t.rejects(joinAs('x', { invitation: invitation.slice(0, -9) }), { code: 'INVALID_JOIN_STRING' });
        const client = createMemoryServer().client();
        await joinAs('wary', {}, client);
        const agent = addon.startAgent({
          client,
          identity: 'test',
          access: { ...access, tls: access.tls && { ...access.tls, ca } },
        });
        t.teardown(() => agent.close());
        await until('the agent rejects its API server', async () =>
          /API server: .*certificate/.test((await call(direct('wary'))).text),
        );
      },
    );

    await t.test(
      'removing a child cluster revokes its credential and closes its tunnel, and frees its name, but not its namespace, for reuse',
      async (t) => {
        const { signal } = new AbortController();
        const ignore = () => undefined;
        const closed = addon.runAgentEnd(await tunnelOf(evil), {
          onVisit: ignore,
          onServers: ignore,
          clock: systemClock,
          signal,
        });
        t.match(await clusters('remove', 'evil'), { code: 0 });
        await t.rejects(tunnelOf(evil), { code: 'TOKEN_REJECTED' });
        await closed;
        await until(
          'its namespace is gone',
          async () => !(await unlessNotFound(admin.resource(namespaces).get({ name: evil.namespace }))),
        );
        await t.rejects(joinAs('evil', { namespace: evil.namespace }), /is or was another child's/);
        await joinAs('evil');
        t.match(await call('/api', { token: evil.token }), { code: 401 });
        t.match(await cluster.flotilla('token', 'revoke', invitation), { code: 0 });
        await t.rejects(joinAs('late'), { code: 'TOKEN_REJECTED' });
      },
    );

    await t.test('the multicluster hub and agent reconnect after the cluster restarts', fullSizeOnly, async (t) => {
      t.equal(await cluster.stop(), 0);
      await cluster.start();
      await untilAnswers(`${direct('self')}/version`);
    });

    await t.test('disabling the multicluster add-on removes its APIServices', async (t) => {
      t.match(await cluster.flotilla('addons', 'disable', 'multicluster'), { code: 0 });
      await until('they are gone', async () =>
        (await admin.resource(apiServices).list()).items.every(({ spec }) => !spec.service),
      );
    });
  },
);
