/**
 * Starts nginx and Traefik as reverse proxies in front of the benchmark's pod, for comparison with Flotilla's proxies.
 * They exit when the cluster's simulated hosts are shut down.
 */
import { writeFileSync } from 'node:fs';
import { addOnProgram } from '#support/programs.js';
import type { Endpoint } from './load.ts';
import { nginxConfig } from './nginx.ts';
import { type Site, ingressHost, podPort } from './site.ts';

export type Peers = Readonly<Record<'nginx' | 'traefik' | 'traefikTls', Endpoint>>;

const ports = { nginx: 7080, traefik: 7081, traefikTls: 7443 };

export function startPeers({ directory, podAddress, peers: { network, clients, address } }: Site): Peers {
  const pod = `${podAddress}:${podPort}`;
  const proxy = `upstream pod { server ${pod}; keepalive 64; }
    server { listen ${ports.nginx}; location / {
      proxy_pass http://pod; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_max_temp_file_size 0; } }`;
  writeFileSync(`${directory}/proxy.conf`, nginxConfig(directory, proxy));
  network.commands.start([...network.enter, 'nginx', '-e', 'stderr', '-c', `${directory}/proxy.conf`]);

  const router = { rule: `Host(\`${ingressHost}\`)`, service: 'pod' };
  const routes = {
    http: {
      routers: { http: { ...router, entryPoints: ['http'] }, https: { ...router, entryPoints: ['https'], tls: {} } },
      services: { pod: { loadBalancer: { servers: [{ url: `http://${pod}` }] } } },
    },
    tls: {
      stores: {
        default: { defaultCertificate: { certFile: `${directory}/tls.crt`, keyFile: `${directory}/tls.key` } },
      },
    },
  };
  writeFileSync(`${directory}/traefik.yaml`, JSON.stringify(routes));
  network.commands.start([
    ...network.enter,
    addOnProgram('traefik'),
    `--entrypoints.http.address=:${ports.traefik}`,
    `--entrypoints.https.address=:${ports.traefikTls}`,
    `--providers.file.filename=${directory}/traefik.yaml`,
    '--global.checknewversion=false',
  ]);
  return {
    nginx: { from: clients, url: `http://${address}:${ports.nginx}` },
    traefik: { from: clients, url: `http://${address}:${ports.traefik}` },
    traefikTls: { from: clients, url: `https://${address}:${ports.traefikTls}` },
  };
}
