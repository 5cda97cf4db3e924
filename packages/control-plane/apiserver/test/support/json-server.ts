/**
 * An HTTPS server whose JSON responses a test controls. It stands in for an external service, such as an identity
 * provider or a webhook.
 */
import { type Server, createServer } from 'node:https';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Identity } from './certificates.ts';

export interface AskedOutside {
  /** The parsed JSON request body, or undefined if the request has no body. */
  readonly body: unknown;
  readonly headers: IncomingMessage['headers'];
  /** The common name in the client's certificate, or undefined if the client sent no certificate. */
  readonly client: string | undefined;
}

export interface JsonServer {
  readonly url: string;
  /** Sets the function that responds to requests for a path. A path without such a function gets 404. */
  answer(path: string, answer: (asked: AskedOutside) => unknown): void;
  close(): Promise<void>;
}

export async function startJsonServer(identity: Identity): Promise<JsonServer> {
  const answers = new Map<string, (asked: AskedOutside) => unknown>();
  const server: Server = createServer(
    { ...identity, requestCert: true, rejectUnauthorized: false },
    (request, response) => {
      const reply = async (): Promise<void> => {
        const chunks: Buffer[] = [];
        for await (const chunk of request as AsyncIterable<Buffer>) chunks.push(chunk);
        const text = Buffer.concat(chunks).toString();
        const answer = answers.get(request.url ?? '');
        const subject = (request.socket as TLSSocket).getPeerCertificate().subject as { CN: string } | undefined;
        const body: unknown = text === '' ? undefined : JSON.parse(text);
        if (!answer) response.writeHead(404).end();
        else response.end(JSON.stringify(await answer({ body, headers: request.headers, client: subject?.CN })));
      };
      reply().catch((error: unknown) => response.writeHead(500).end(String(error)));
    },
  );
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    answer: (path, answer) => answers.set(path, answer),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
      }),
  };
}
