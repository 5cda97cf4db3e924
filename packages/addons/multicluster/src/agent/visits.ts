/** Passes visits to the child's API server, and nowhere else. Each impersonates its visitor, so none has the agent's own rights. */
import { createServer } from 'node:http';
import type { Duplex } from 'node:stream';
import { serviceUnavailable, unauthorized } from '@flotilla/api';
import { visitorPrefix } from '../clusters/names.ts';
import { type Send, forward, serve, visitorIn } from '../tunnel/http.ts';

/** Returns the function that takes the connection of a visit. Nothing listens on a port. */
export function visitsTo(send: Send | undefined): (connection: Duplex) => void {
  const server = createServer();
  serve(server, async (exchange) => {
    if (!send) throw serviceUnavailable('this agent takes no visits');
    const { user, groups } = visitorIn(exchange.request);
    if (user === '') throw unauthorized();
    const headers = {
      'impersonate-user': visitorPrefix + user,
      'impersonate-group': groups.map((group) => visitorPrefix + group),
    };
    await forward(exchange, { name: "the child's API server", send, path: exchange.request.url ?? '/', headers });
  });
  return (connection) => server.emit('connection', connection);
}
