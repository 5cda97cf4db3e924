/** Starts pods that have this machine's programs, such as curl, dig and Node.js, in addition to BusyBox. */
import { existsSync } from 'node:fs';
import type { Pod } from '@flotilla/api';
import type { Session } from './session.ts';

const paths = Object.entries({ usr: '/usr', lib: '/usr/lib', lib64: '/usr/lib64', node: process.execPath }).filter(
  ([, path]) => existsSync(path),
);

export function startClient(s: Session, name = 'client', main: object = {}, spec: object = {}): Promise<Pod> {
  const volumeMounts = paths.map(([name]) => ({ name, mountPath: `/${name}`, readOnly: true }));
  const volumes = paths.map(([name, path]) => ({ name, hostPath: { path } }));
  return s.startPod(name, { volumeMounts, ...main }, { volumes, ...spec });
}

const program = `
  const name = os.hostname(), isSick = () => fs.existsSync('/tmp/sick');
  for (const port of [8080, 8081]) http.createServer(({ method, url }, response) => {
    console.log(url);
    response.writeHead(isSick() ? 500 : 200, { 'content-type': 'text/html', method });
    response.end(url === '/page' ? '<a href="/next">next</a>' : name + ':' + port);
  }).listen(port);
  const udp = dgram.createSocket('udp4', (_, from) => udp.send(name + ':udp', from.port, from.address)).bind(8080);
  http2.createServer((request, response) => {
    response.setHeader('content-type', 'application/grpc');
    response.addTrailers({ 'grpc-status': '0' });
    request.resume().on('end', () => response.end(Buffer.of(0, 0, 0, 0, 2, 8, isSick() ? 2 : 1)));
  }).listen(9000, () => console.log('listening'));`;

/**
 * Starts a server that answers `HOSTNAME:PORT` over HTTP on 8080 and 8081, `HOSTNAME:udp` on UDP port 8080, and gRPC
 * health checks on 9000. It logs the paths of requests, and is unhealthy while `/tmp/sick` exists.
 * @returns the pod's IP address
 */
export async function startAgent(s: Session, name: string, main: object = {}, spec: object = {}): Promise<string> {
  const { status } = await startClient(s, name, { command: ['/node', '-e', program], ...main }, spec);
  await s.serves(`pods/${name}/log`, /listening/u);
  return status?.podIP ?? '';
}

export const askHttp = (host: string, port = 8080): string => `curl -s --noproxy '*' -m 5 ${host}:${port}; echo`;
export const askUdp = (host: string, port = 8080): string =>
  `bash -c 'exec <>/dev/udp/${host}/${port}; echo >&0; timeout 5 dd count=1 2>/dev/null'; echo`;
