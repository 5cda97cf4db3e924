/**
 * Installs and runs a small policy engine that makes the same API calls as the charts and controllers of cert-manager,
 * Kyverno and Gatekeeper.
 */
import { generateKeyPairSync } from 'node:crypto';
import { until } from '@flotilla/base/test/support/until';
import {
  AdmissionregistrationV1Api,
  ApiException,
  CoreV1Api,
  CustomObjectsApi,
  KubeConfig,
  KubernetesObjectApi,
  PatchStrategy,
  type User,
} from '@kubernetes/client-node';
import { createApiClient } from '@flotilla/api-client';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { startControllers } from '@flotilla/controllers';
import t from 'tap';
import {
  accountName,
  chart,
  constraintGroup,
  group,
  ignoreLabel,
  namespace,
  serviceHost,
} from './policy-operator/manifests.ts';
import { openPolicyOperator } from './policy-operator/operator.ts';

/**
 * Retries `call` while it fails with 403, 404 or 500. ClusterRoles are aggregated, and new kinds are served, only a
 * moment after they are written.
 */
function eventually(call: () => Promise<object>): Promise<object> {
  return until(call, { retryOn: (error) => error instanceof ApiException && [403, 404, 500].includes(error.code) });
}

/** Awaits a call that the API server must reject, and returns the body of the error response as JSON text. */
async function refusal(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    if (error instanceof ApiException) return JSON.stringify(error.body);
    throw error;
  }
  throw new Error('the call was not refused');
}

t.test(
  'a policy engine that injects its own CA into its webhooks can be installed, enforces its rules, and can be removed',
  async (t) => {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
    const serviceAccounts = { issuers: ['https://issuer.example.com'] as const, keys: [signingKey], signingKey };
    const cluster = await startCluster({ serviceAccounts });
    const { authority, server } = cluster;
    const url = `https://${server.address}`;
    const configFor = (user: Omit<User, 'name'>): KubeConfig => {
      const config = new KubeConfig();
      config.loadFromOptions({
        clusters: [{ name: 'c', server: url, caData: Buffer.from(authority.ca).toString('base64') }],
        users: [{ name: 'u', ...user }],
        contexts: [{ name: 'x', cluster: 'c', user: 'u' }],
        currentContext: 'x',
      });
      return config;
    };
    const base64 = (text: string): string => Buffer.from(text).toString('base64');
    const admin = configFor({ certData: base64(cluster.admin.cert), keyData: base64(cluster.admin.key) });
    const [core, custom] = [admin.makeApiClient(CoreV1Api), admin.makeApiClient(CustomObjectsApi)];
    const manager = await authority.client('system:kube-controller-manager');
    const client = createApiClient({
      transport: 'grpc',
      server: url,
      tls: { ca: authority.ca, serverName: 'localhost', ...manager },
    });
    const controllers = await startControllers({
      client,
      identity: 'one',
      leaderElection: { ttlSeconds: 120 },
      controllers: ['clusterrole-aggregation-controller'],
    });
    const certificate = await authority.server([{ type: 'dns', value: serviceHost }]);
    const engine = await openPolicyOperator({ ca: authority.ca, ...certificate });

    // Install all manifests concurrently with server-side apply, as Helm 4 and GitOps tools do.
    const objects = KubernetesObjectApi.makeApiClient(admin);
    await core.createNamespace({ body: { metadata: { name: namespace } } });
    const install = (manifest: ReturnType<typeof chart>[number]): Promise<unknown> =>
      objects.patch(manifest, undefined, undefined, 'helm', true, PatchStrategy.ServerSideApply);
    await Promise.all(chart(engine.port).map(install));

    const template = (name: string, kind: string) => ({
      group,
      version: 'v1',
      plural: 'ruletemplates',
      body: { apiVersion: `${group}/v1`, kind: 'RuleTemplate', metadata: { name }, spec: { kind } },
    });
    const dryRun = { ...template('probe', 'Probe'), dryRun: 'All' };
    t.match(
      await refusal(custom.createClusterCustomObject(dryRun)),
      /failed calling webhook/,
      'nobody vouches for the webhook',
    );

    const { status } = await core.createNamespacedServiceAccountToken({
      name: accountName,
      namespace,
      body: { spec: { audiences: [] } },
    });
    const token = status?.token ?? '';
    const own = configFor({ token });
    await eventually(() => own.makeApiClient(AdmissionregistrationV1Api).listValidatingWebhookConfiguration());
    await engine.start(own);
    // Retry a dry-run create until the webhook answers. cert-manager's chart checks for readiness in the same way.
    await eventually(() => custom.createClusterCustomObject(dryRun));

    await t.test("the policy engine's webhooks default and validate its own custom resources", async (t) => {
      t.match(
        await refusal(custom.createClusterCustomObject(template('bad', 'no kind'))),
        /must be the name of a kind/,
      );
      const made = (await custom.createClusterCustomObject(template('labels', 'RequiredLabels'))) as object;
      t.match(made, { spec: { message: 'a label is missing' } });
    });

    await t.test('the CRDs and webhooks that the policy engine creates at run time are enforced', async (t) => {
      await engine.follow('labels');
      const rules = { group: constraintGroup, version: 'v1', plural: 'requiredlabels' };
      const type = { apiVersion: `${constraintGroup}/v1`, kind: 'RequiredLabels' };
      const body = { ...type, metadata: { name: 'owner' }, spec: { label: 'owner' } };
      await eventually(() => custom.createClusterCustomObject({ ...rules, body }));
      const create = (name: string, labels: Record<string, string>, at = 'default'): Promise<unknown> =>
        core.createNamespacedConfigMap({ namespace: at, body: { metadata: { name, labels } } });
      t.match(await refusal(create('plain', {})), /the label owner is missing/);
      await create('labelled', { owner: 'me' });
      await core.createNamespace({ body: { metadata: { name: 'free', labels: { [ignoreLabel]: 'yes' } } } });
      await create('plain', {}, 'free');
      const { body: configMap } = { body: { metadata: { name: 'labelled', labels: {} } } };
      const unlabelled = core.replaceNamespacedConfigMap({ name: 'labelled', namespace: 'default', body: configMap });
      t.match(await refusal(unlabelled), /the label owner is missing/);
    });

    await t.test("the policy engine's ServiceAccount has only the permissions of its roles", async (t) => {
      const secrets = own.makeApiClient(CoreV1Api).listNamespacedSecret({ namespace: 'kube-system' });
      t.match(await refusal(secrets), /cannot list resource .*secrets/);
    });

    await t.test('after the policy engine is uninstalled, its webhooks no longer block writes', async () => {
      const api = admin.makeApiClient(AdmissionregistrationV1Api);
      await api.deleteCollectionValidatingWebhookConfiguration({ labelSelector: 'app.kubernetes.io/managed-by=guard' });
      for (const manifest of [...chart(engine.port)].reverse()) await objects.delete(manifest);
      await engine.close();
      await core.createNamespacedConfigMap({ namespace: 'default', body: { metadata: { name: 'plain' } } });
      await core.deleteNamespace({ name: namespace });
    });
    await controllers.close();
    client.close();
    await cluster.stop();
  },
);
