/** A browser can't give a websocket an `Authorization` header, so its client names the token as one of the websocket's protocols. */
import type { IncomingHttpHeaders } from 'node:http';

const prefix = 'base64url.bearer.authorization.k8s.io.';

/** Moves the token to `authorization`. Among the protocols it would be forwarded to pods, and sent back in the answer. */
export function moveProtocolToken(headers: IncomingHttpHeaders): void {
  const protocols = (headers['sec-websocket-protocol'] ?? '').split(',').map((protocol) => protocol.trim());
  const encoded = protocols.find((protocol) => protocol.startsWith(prefix))?.slice(prefix.length);
  if (encoded === undefined) return;
  headers.authorization ??= `Bearer ${Buffer.from(encoded, 'base64url').toString()}`;
  const others = protocols.filter((protocol) => !protocol.startsWith(prefix));
  if (others.length > 0) headers['sec-websocket-protocol'] = others.join(', ');
  else delete headers['sec-websocket-protocol'];
}
