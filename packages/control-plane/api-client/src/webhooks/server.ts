/** Serves a controller's admission and conversion webhooks over HTTPS. Every replica serves, whether or not it leads. */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { KubeObject } from '@flotilla/api';
import {
  type Clock,
  type JsonObject,
  type Logger,
  OperatingError,
  createTaskGroup,
  errorMessageOf,
  isRecord,
  limitConnections,
  readBytes,
  systemClock,
  tlsHandshakeTimeoutMs,
  parseExactJson,
  stringifyExactJson,
} from '@flotilla/base';
import type { ApiClient, ResourceType } from '../client/client.ts';
import { describeFailure } from '../work-queue/workers.ts';
import { type AdmissionContext, type AdmissionFunctions, reviewAdmission } from './admission.ts';
import { bundleHolders } from './ca-bundles.ts';
import { createCertificateKeeper } from './certificate-keeper.ts';
import { type VersionConversion, reviewConversion } from './conversion.ts';
import { type Installation, certificateSecretOf, defaultWebhookPort, webhookTimeoutSeconds } from './names.ts';
import { createReadonlyClient } from './readonly-client.ts';

/** The settings of `validate`, `mutate` and `convert`. */
export interface WebhookOptions {
  /** The address to listen on. Default: all addresses when running in a pod, and 127.0.0.1 otherwise. */
  readonly host?: string | undefined;
  /** Default: 9443. */
  readonly port?: number | undefined;
  /** Whether a write fails or goes unchecked while no replica answers. Default: `Fail`. */
  readonly failurePolicy?: 'Fail' | 'Ignore' | undefined;
  /** The lifetime of a certificate, which is renewed after two thirds of it. Default: 90 days. */
  readonly certificateLifetimeMs?: number | undefined;
  /** Called with the port when this replica starts to serve its first certificate. */
  readonly onReady?: ((port: number) => void) | undefined;
}

interface Operator<T extends KubeObject> extends AdmissionFunctions<T> {
  readonly kind: ResourceType<T>;
  readonly convert?: readonly VersionConversion[] | undefined;
  readonly webhooks?: WebhookOptions | undefined;
}

interface Replica {
  readonly installation: Installation;
  readonly client: ApiClient;
  readonly defaultHost: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface WebhookServer {
  /** Says why the webhooks don't work yet, if that is so. */
  problem(): string | undefined;
  /** Stops listening, and waits for the running reviews. */
  close(): Promise<void>;
}

/** A ConversionReview of kube-apiserver can hold a whole list. */
const reviewMaxBytes = { admission: 8 * 2 ** 20, conversion: 64 * 2 ** 20 };
const defaultLifetimeMs = 90 * 86_400_000;

/**
 * Starts the server, or returns undefined if the controller has no webhook.
 * @throws OperatingError `LISTEN_FAILED`
 */
export async function serveWebhooks<T extends KubeObject>(
  operator: Operator<T>,
  replica: Replica,
): Promise<WebhookServer | undefined> {
  const { installation, client, clock, logger } = replica;
  const holders = bundleHolders(operator, installation);
  if (holders.length === 0) return undefined;
  const { host = replica.defaultHost, port: wantedPort = defaultWebhookPort, ...settings } = operator.webhooks ?? {};
  const context = { client: createReadonlyClient(client), logger };
  const reviews = createTaskGroup();
  // The idle timeout outlasts the API server's, which could otherwise send a review on a connection that is closing.
  const server = createServer({ handshakeTimeout: tlsHandshakeTimeoutMs, keepAliveTimeout: 120_000 }, (...exchange) =>
    reviews.run('review', () => respond(operator, context, ...exchange)),
  );
  const connections = limitConnections(server, { name: 'webhooks', logger });
  try {
    await once(server.listen(wantedPort, host), 'listening');
  } catch (cause) {
    const problem = `failed to serve the webhooks (${errorMessageOf(cause)})`;
    throw new OperatingError('LISTEN_FAILED', `${problem}: choose another port in the option "webhooks"`, { cause });
  }
  const { port } = server.address() as AddressInfo;
  let { onReady } = settings;
  const keeper = createCertificateKeeper({
    client,
    holders,
    clock,
    logger,
    secret: certificateSecretOf(installation),
    lifetimeMs: settings.certificateLifetimeMs ?? defaultLifetimeMs,
    serve({ certificate: cert, key }) {
      server.setSecureContext({ cert, key, minVersion: 'TLSv1.2' });
      logger.info('serving webhooks', { port });
      onReady?.(port);
      onReady = undefined;
    },
  });
  const tasks = createTaskGroup();
  tasks.run('webhook certificate', (signal) => keeper.run(signal));
  return {
    problem: () => keeper.problem(),
    async close() {
      const closed = once(server.close(), 'close');
      let giveUp = (): void => undefined;
      const timer = systemClock.after(webhookTimeoutSeconds * 1000, () => giveUp());
      await Promise.race([reviews.close(), new Promise<void>((resolve) => (giveUp = resolve))]);
      timer.cancel();
      connections.destroyAll();
      await Promise.all([closed, tasks.close()]);
    },
  };
}

/** Answers one request, and resolves when the response is sent. Never rejects. */
async function respond<T extends KubeObject>(
  operator: Operator<T>,
  { client, logger }: Pick<AdmissionContext<T>, 'client' | 'logger'>,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const ended = new AbortController();
  const closed = new Promise((resolve) => response.once('close', resolve)).then(() => ended.abort());
  const [path = ''] = (request.url ?? '').split('?', 1);
  const step = (['validate', 'mutate', 'convert'] as const).find((one) => path === `/${one}` && operator[one]);
  if (!step || request.method !== 'POST') return void response.writeHead(404).end('404 page not found');
  const onFailure = (error: unknown): void => logger.error(`"${step}" failed`, describeFailure(error));
  const review = (question: JsonObject): Promise<object> =>
    step === 'convert'
      ? reviewConversion(question, { kind: operator.kind, convert: operator.convert ?? [] }, onFailure)
      : reviewAdmission(question, { step, functions: operator, client, logger, signal: ended.signal, onFailure });
  try {
    const bytes = await readBytes(request, reviewMaxBytes[step === 'convert' ? 'conversion' : 'admission']);
    const body = parseExactJson(bytes.toString());
    const { apiVersion, kind, request: question } = isRecord(body) ? body : {};
    if (!isRecord(question)) throw new Error('the body has no "request"');
    const text = stringifyExactJson({
      apiVersion,
      kind,
      response: { uid: question['uid'], ...(await review(question)) },
    });
    response.writeHead(200, { 'content-type': 'application/json' }).end(text);
  } catch (error) {
    response.writeHead(400, { 'content-type': 'text/plain' }).end(errorMessageOf(error));
  }
  await closed;
}
