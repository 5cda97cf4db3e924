/**
 * Tests that the API client waits and retries when a real API server rejects its requests with 429 Too Many Requests.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { text } from 'node:stream/consumers';
import { flowSchemas, nodes, priorityLevelConfigurations } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { startTestApiServer, tokens } from './api-server.ts';

const server = await startTestApiServer();
t.teardown(() => server.stop());
const admin = server.client('rest');
const user = 'system:kube-controller-manager';
const apiVersion = 'flowcontrol.apiserver.k8s.io/v1';

/** Sends one GET request without any retry, and returns the response body. */
async function askOnce(path: string, token: string): Promise<string> {
  const headers = { authorization: `Bearer ${token}` };
  const request = get(server.url + path, { ca: server.authority, servername: 'localhost', agent: false, headers });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return text(response);
}

const refusals = async (): Promise<number> => {
  const rejected = /^apiserver_flowcontrol_rejected_requests_total\{.*"jail",reason="concurrency-limit"\} (\d+)$/gm;
  const counts = [...(await askOnce('/metrics', tokens.admin)).matchAll(rejected)];
  return counts.reduce((sum, [, count]) => sum + Number(count), 0);
};

await admin.resource(priorityLevelConfigurations).create({
  apiVersion,
  kind: 'PriorityLevelConfiguration',
  metadata: { name: 'jail' },
  spec: {
    type: 'Limited',
    limited: { nominalConcurrencyShares: 0, borrowingLimitPercent: 0, limitResponse: { type: 'Reject' } },
  },
});

for (const transport of ['grpc', 'rest'] as const) {
  await t.test(
    `the API client retries a request over ${transport} that was rejected with 429, until it is admitted`,
    async (t) => {
      const resourceRules = [
        { verbs: ['list'], apiGroups: [''], resources: ['nodes'], namespaces: [], clusterScope: true },
      ];
      await admin.resource(flowSchemas).create({
        apiVersion,
        kind: 'FlowSchema',
        metadata: { name: transport },
        spec: {
          priorityLevelConfiguration: { name: 'jail' },
          matchingPrecedence: 50,
          rules: [{ subjects: [{ kind: 'User', user: { name: user } }], resourceRules }],
        },
      });
      await until('the user is refused', () => askOnce('/api/v1/nodes', tokens[user]), { includes: 'TooManyRequests' });
      const before = await refusals();
      const listed = server.client(transport, user).resource(nodes).list();
      await until('the client is refused', async () => (await refusals()) > before);
      await admin.resource(flowSchemas).delete({ name: transport });
      t.strictSame((await listed).items, []);
    },
  );
}
