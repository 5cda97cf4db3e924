/** Tests authentication and authorization on the kubelet's HTTPS server, which delegates both to a real API server. */
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import { openKubelet } from '@flotilla/kubelet/test/support/kubelet-bench';
import t from 'tap';
import { startTestApiServer, tokens } from './api-server.ts';

t.test(
  'the kubelet authenticates tokens and client certificates, and delegates authorization to the API server',
  async (t) => {
    const server = await startTestApiServer();
    t.teardown(() => server.stop());
    const { ca, server: serving, stranger } = await testCertificates();
    const tls = { ...serving, clientCa: ca };
    const client = server.client('grpc', 'system:node:n1');
    const bench = await openKubelet(t, { nodeName: 'n1', client, server: { host: '127.0.0.1', port: 0, tls } });
    const admin = { token: tokens.admin };
    const prometheus = { token: tokens.prometheus };
    const codeOf = async (path: string, credential: Parameters<typeof bench.get>[1]): Promise<number> =>
      (await bench.get(path, credential)).status;

    t.equal(await codeOf('/pods', admin), 200);
    t.equal(await codeOf('/metrics/resource', prometheus), 200);
    t.same(await bench.get('/pods', prometheus), {
      status: 403,
      text: 'Forbidden (user=prometheus, verb=get, resource=nodes, subresource(s)=[pods proxy])',
    });
    t.equal(await codeOf('/stats/summary', prometheus), 403);
    t.equal(await codeOf('/containerLogs/default/web/main', prometheus), 403);
    t.equal(await codeOf('/containerLogs/default/web/main', admin), 404);
    t.same(await bench.get('/healthz', stranger), {
      status: 403,
      text: 'Forbidden (user=somebody, verb=get, resource=nodes, subresource(s)=[healthz proxy])',
    });
    t.equal(await codeOf('/healthz', { token: 'unknown' }), 401);
    t.equal(await codeOf('/healthz', {}), 401);
  },
);

t.test(
  'with anonymous auth enabled, the kubelet treats a request without credentials as system:anonymous and forbids it',
  async (t) => {
    const server = await startTestApiServer();
    t.teardown(() => server.stop());
    const { ca, server: serving } = await testCertificates();
    const listening = { host: '127.0.0.1', port: 0, tls: { ...serving, clientCa: ca }, anonymousAuth: true };
    const client = server.client('grpc', 'system:node:n1');
    const bench = await openKubelet(t, { nodeName: 'n1', client, server: listening });
    t.match(await bench.get('/healthz', {}), { status: 403, text: /user=system:anonymous/ });
  },
);
