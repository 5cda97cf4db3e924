/** Recognizes the Service `default/kubernetes`, through which pods find the API. */
import { isLoopbackAddress } from '@flotilla/base';
import type { Service } from '../object.ts';

export function isApiService({ metadata }: Service): boolean {
  return metadata.namespace === 'default' && metadata.name === 'kubernetes';
}

/**
 * True for the API's Service if its cluster IP is a loopback address, which means that pods are plain processes on the
 * API's own machine. They connect to its target port on 127.0.0.1, and no proxy serves it: only root could listen on
 * port 443, and would then keep the machine's own web server from doing so.
 */
export function isUnproxiedApiService(service: Service): boolean {
  return isApiService(service) && isLoopbackAddress(service.spec.clusterIP ?? '');
}
