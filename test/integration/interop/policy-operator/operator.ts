/**
 * A small policy engine for tests, which accesses the cluster only through the official Node.js client. Like
 * cert-manager, Kyverno and Gatekeeper, it starts by acquiring a Lease, storing its certificates in a Secret, and
 * injecting its CA into its webhook configurations. For each RuleTemplate it creates a CRD, whose objects are rules
 * that require a label. It registers another webhook to enforce those rules.
 */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import {
  AdmissionregistrationV1Api,
  ApiextensionsV1Api,
  CoordinationV1Api,
  CoreV1Api,
  CustomObjectsApi,
  type KubeConfig,
  RbacAuthorizationV1Api,
  V1MicroTime,
} from '@kubernetes/client-node';
import { configurationName, constraintGroup, group, ignoreLabel, namespace } from './manifests.ts';

/** The CA certificate, serving certificate and private key of the engine's webhooks, in PEM format. */
export interface ServingCertificates {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

interface Reviewed {
  readonly uid: string;
  readonly userInfo: { readonly username: string };
  readonly object: {
    readonly metadata: { readonly name: string; readonly labels?: Readonly<Record<string, string>> };
    readonly spec?: { readonly kind?: string; readonly message?: string };
  };
}

type Verdict = Readonly<Record<string, unknown>>;
const allowed: Verdict = { allowed: true };
const denied = (message: string): Verdict => ({ allowed: false, status: { code: 403, message } });

export interface PolicyOperator {
  /** The port of the operator's webhooks. */
  readonly port: number;
  /**
   * Starts the engine's work on the cluster.
   * @param config a kubeconfig with the engine's credential
   */
  start(config: KubeConfig): Promise<void>;
  /** Processes the named RuleTemplate: creates its CRD and the webhook that enforces its rules. */
  follow(template: string): Promise<void>;
  close(): Promise<void>;
}

export async function openPolicyOperator(certificates: ServingCertificates): Promise<PolicyOperator> {
  const { ca, cert, key } = certificates;
  const caBundle = Buffer.from(ca).toString('base64');
  let config: KubeConfig | undefined;
  const credential = (): KubeConfig => {
    if (!config) throw new Error('the engine has not started');
    return config;
  };

  const verdicts: Readonly<Record<string, (asked: Reviewed) => Promise<Verdict> | Verdict>> = {
    '/mutate': ({ object }) => {
      if (object.spec?.message !== undefined) return allowed;
      const patch = [{ op: 'add', path: '/spec/message', value: 'a label is missing' }];
      return { ...allowed, patchType: 'JSONPatch', patch: Buffer.from(JSON.stringify(patch)).toString('base64') };
    },
    '/validate': ({ object }) =>
      /^[A-Z]\w+$/u.test(object.spec?.kind ?? '') ? allowed : denied('spec.kind must be the name of a kind'),
    '/labels': ({ object, userInfo }) => {
      const isExempt = object.metadata.labels?.[ignoreLabel] !== undefined;
      return isExempt && userInfo.username !== 'admin' ? denied(`only the admin may set ${ignoreLabel}`) : allowed;
    },
    async '/rules'({ object }) {
      const api = credential().makeApiClient(CustomObjectsApi);
      const rules = (await api.listClusterCustomObject({
        group: constraintGroup,
        version: 'v1',
        plural: 'requiredlabels',
      })) as {
        readonly items: readonly { readonly spec: { readonly label: string } }[];
      };
      const missing = rules.items.find(({ spec }) => object.metadata.labels?.[spec.label] === undefined);
      return missing ? denied(`the label ${missing.spec.label} is missing`) : allowed;
    },
  };
  const server = createServer({ cert, key }, (request, response) => {
    const answer = async (): Promise<void> => {
      const { request: asked } = (await json(request)) as { readonly request: Reviewed };
      const { pathname } = new URL(request.url ?? '', 'https://guard');
      const verdict = (await verdicts[pathname]?.(asked)) ?? denied('there is no such webhook');
      const type = { apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview' };
      response.end(JSON.stringify({ ...type, response: { uid: asked.uid, ...verdict } }));
    };
    answer().catch((error: unknown) => response.writeHead(500).end(String(error)));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');

  /** Acquires and renews the leader election Lease. There is only one replica, so it never has to wait. */
  const lead = async (): Promise<void> => {
    const leases = credential().makeApiClient(CoordinationV1Api);
    const now = new V1MicroTime();
    const spec = { holderIdentity: 'guard-0', leaseDurationSeconds: 15, acquireTime: now, renewTime: now };
    const body = await leases.createNamespacedLease({ namespace, body: { metadata: { name: 'guard' }, spec } });
    await leases.replaceNamespacedLease({ namespace, name: 'guard', body });
  };
  const keepCertificates = async (): Promise<void> => {
    const stringData = { 'ca.crt': ca, 'tls.crt': cert, 'tls.key': key };
    const body = { metadata: { name: 'guard-webhook-ca' }, type: 'kubernetes.io/tls', stringData };
    await credential().makeApiClient(CoreV1Api).createNamespacedSecret({ namespace, body });
  };
  const injectAuthority = async (): Promise<void> => {
    const api = credential().makeApiClient(AdmissionregistrationV1Api);
    const name = configurationName;
    const mutating = await api.readMutatingWebhookConfiguration({ name });
    for (const { clientConfig } of mutating.webhooks ?? []) clientConfig.caBundle = caBundle;
    await api.replaceMutatingWebhookConfiguration({ name, body: mutating });
    const validating = await api.readValidatingWebhookConfiguration({ name });
    for (const { clientConfig } of validating.webhooks ?? []) clientConfig.caBundle = caBundle;
    await api.replaceValidatingWebhookConfiguration({ name, body: validating });
  };

  return {
    port: (server.address() as AddressInfo).port,
    async start(own) {
      config = own;
      await lead();
      await keepCertificates();
      await injectAuthority();
    },
    async follow(template) {
      const custom = credential().makeApiClient(CustomObjectsApi);
      const at = { group, version: 'v1', plural: 'ruletemplates', name: template };
      const { spec } = (await custom.getClusterCustomObject(at)) as { readonly spec: { readonly kind: string } };
      const plural = spec.kind.toLowerCase();
      const label = { type: 'object', properties: { label: { type: 'string' } } };
      const openAPIV3Schema = { type: 'object', properties: { spec: label } };
      await credential()
        .makeApiClient(ApiextensionsV1Api)
        .createCustomResourceDefinition({
          body: {
            metadata: { name: `${plural}.${constraintGroup}` },
            spec: {
              group: constraintGroup,
              scope: 'Cluster',
              names: { plural, kind: spec.kind },
              versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }],
            },
          },
        });
      // Make the chart's ClusterRole the owner of the new webhook configuration, so that it is garbage-collected when
      // the chart is uninstalled.
      const role = await credential().makeApiClient(RbacAuthorizationV1Api).readClusterRole({ name: 'guard' });
      const owner = { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRole', name: 'guard' };
      await credential()
        .makeApiClient(AdmissionregistrationV1Api)
        .createValidatingWebhookConfiguration({
          body: {
            metadata: {
              name: 'guard-rules',
              labels: { 'app.kubernetes.io/managed-by': 'guard' },
              ownerReferences: [{ ...owner, uid: role.metadata?.uid ?? '' }],
            },
            webhooks: [
              {
                name: `rules.${group}`,
                clientConfig: { service: { namespace, name: 'guard', path: '/rules' }, caBundle },
                rules: [
                  { apiGroups: ['*'], apiVersions: ['*'], operations: ['CREATE', 'UPDATE'], resources: ['configmaps'] },
                ],
                namespaceSelector: { matchExpressions: [{ key: ignoreLabel, operator: 'DoesNotExist' }] },
                matchConditions: [{ name: 'not-nodes', expression: "!('system:nodes' in request.userInfo.groups)" }],
                failurePolicy: 'Fail',
                sideEffects: 'None',
                admissionReviewVersions: ['v1'],
              },
            ],
          },
        });
      const body = { status: { created: true } };
      const status = { ...((await custom.getClusterCustomObject(at)) as object), ...body };
      await custom.replaceClusterCustomObjectStatus({ ...at, body: status });
    },
    async close() {
      server.closeAllConnections();
      server.close();
      await once(server, 'close');
    },
  };
}
