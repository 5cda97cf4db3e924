/**
 * Access to the HTTP endpoints, by etcd's rules. In clear text, the request's host must be on the allow-list; this
 * stops DNS rebinding. Over TLS, the gateway refuses a client certificate with a common name where certificates
 * identify users. This file also decides which web pages may read answers and call the gateway (CORS). Default: none
 * (`docs/decisions/web-pages-and-the-gateway.md`).
 */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { shownCertificate, isTlsSocket } from '@flotilla/wire';
import { isGatewayPath } from '../gateway/gateway.ts';
import type { BrainSettings } from '../config/options.ts';

/** The answer to a request that is refused. */
export interface Rejection {
  readonly status: number;
  readonly text: string;
}

export interface AccessOptions {
  readonly settings: Pick<BrainSettings, 'hostAllowList' | 'corsOrigins' | 'clientCertAuth'>;
  /** Whether the users of the store are in force now. */
  readonly hasUsers: () => boolean;
}

export class Access {
  readonly #hosts: ReadonlySet<string>;
  readonly #origins: ReadonlySet<string>;
  readonly #certificatesAreUsers: () => boolean;

  constructor({ settings, hasUsers }: AccessOptions) {
    this.#hosts = new Set(settings.hostAllowList);
    this.#origins = new Set(settings.corsOrigins);
    this.#certificatesAreUsers = () => settings.clientCertAuth && hasUsers();
  }

  /** Why a request is not served; undefined for one that is. */
  rejectionOf(request: IncomingMessage): Rejection | undefined {
    const { socket, headers, url } = request;
    const isSecure = isTlsSocket(socket);
    const rejection = isSecure ? undefined : this.#rejectionOfHost(headers);
    if (rejection || !isGatewayPath(url)) return rejection;
    return this.#rejectionOfPage(headers) ?? (isSecure ? this.#rejectionOfCertificate(socket) : undefined);
  }

  #rejectionOfHost(headers: IncomingHttpHeaders): Rejection | undefined {
    if (this.#hosts.has('*')) return undefined;
    const host = hostOf(headers.host ?? '');
    if (this.#hosts.has(host)) return undefined;
    const text = `the host ${JSON.stringify(host)} is not served over plaintext: use https, or add it to --host-whitelist\n`;
    return { status: 421, text };
  }

  /**
   * Refuses calls from foreign web pages. A browser sends some calls without a CORS preflight, and they take effect
   * even if the page cannot read the answer. Browsers name the page's origin in each such call; those too old to do so
   * can send only forms.
   */
  #rejectionOfPage({ origin, 'content-type': type = '' }: IncomingHttpHeaders): Rejection | undefined {
    if (this.#origins.has('*')) return undefined;
    if (origin === undefined) return formTypes.test(type) ? { status: 415, text: formRejection } : undefined;
    if (this.#origins.has(origin)) return undefined;
    const text = `pages from ${JSON.stringify(origin)} may not call the gateway: add the origin to --cors to allow it\n`;
    return { status: 403, text };
  }

  /** Sets the CORS headers that say which pages may read the answer. */
  allowOrigin({ headers }: IncomingMessage, response: ServerResponse): void {
    const origin = this.#origins.has('*') ? '*' : headers.origin;
    if (origin === undefined || !this.#origins.has(origin)) return;
    response.setHeader('access-control-allow-methods', 'POST, GET, OPTIONS, PUT, DELETE');
    response.setHeader('access-control-allow-origin', origin);
    response.setHeader('access-control-allow-headers', 'accept, content-type, authorization');
  }

  /**
   * The gateway ignores the user in a certificate and would act anonymously. Refuse, so that the client notices at
   * once.
   */
  #rejectionOfCertificate(socket: TLSSocket): Rejection | undefined {
    if (!this.#certificatesAreUsers() || !socket.authorized) return undefined;
    const certificate = shownCertificate(socket);
    if (!certificate?.commonName) return undefined;
    return { status: 400, text: `${ignoredCommonName}\n` };
  }
}

/**
 * How a form sends a body that could be JSON. By default, programs send something else: `text/plain` with a character set
 * (fetch), `application/x-www-form-urlencoded` (curl; the braces and quotes of a form would be escaped there).
 */
const formTypes = /^\s*(text\/plain|multipart\/form-data\b.*)\s*$/i;
const formRejection = 'this content type is rejected to prevent cross-site form posts: send application/json\n';

/** etcd's text. */
const ignoredCommonName =
  'CommonName of client sending a request against gateway will be ignored and not used as expected';

/** Without the port. */
function hostOf(host: string): string {
  return /^\[?([^\]]*?)\]?(?::\d+)?$/.exec(host)?.[1] ?? host;
}
