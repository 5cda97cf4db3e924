/** A server outside of the cluster, such as an identity provider or a webhook, whose answers a test chooses. */
import { type Server, createServer } from 'node:https';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Identity } from './certificates.ts';

export interface AskedOutside {
  /** The parsed body; undefined without one. */
  readonly body: unknown;
  readonly headers: IncomingMessage['headers'];
  /** The common name in the client's certificate. */
  readonly client: string | undefined;
}

export interface JsonServer {
  readonly url: string;
  /** Answers requests to a path from now on. Other paths are not found. */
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
