/**
 * The models of request bodies and options that are not stored objects, such as Binding, Eviction and DeleteOptions.
 */
import { loadModel } from './schema/model-of.ts';

export const bindingModel = loadModel('core/v1', 'Binding');
export const deleteOptionsModel = loadModel('meta/v1', 'DeleteOptions');
export const evictionModel = loadModel('policy/v1', 'Eviction');
export const tokenRequestModel = loadModel('authentication/v1', 'TokenRequest');

/**
 * The options of connect subresources such as exec. Clients send them as query parameters; admission sees them as
 * objects.
 */
export const connectOptionsModels = {
  NodeProxyOptions: loadModel('core/v1', 'NodeProxyOptions'),
  PodAttachOptions: loadModel('core/v1', 'PodAttachOptions'),
  PodExecOptions: loadModel('core/v1', 'PodExecOptions'),
  PodPortForwardOptions: loadModel('core/v1', 'PodPortForwardOptions'),
  PodProxyOptions: loadModel('core/v1', 'PodProxyOptions'),
  ServiceProxyOptions: loadModel('core/v1', 'ServiceProxyOptions'),
} as const;
