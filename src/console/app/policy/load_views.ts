// Loads CodeMirror, which is half of the console's code, when the first editor or difference opens.

import { redraw } from '../redraw';
import type * as Views from './codemirror/views';

/** Hash of the script, which `bundle.js` defines. The browser refuses the script of another version. */
declare const EDITOR_INTEGRITY: string;
/** Variable that the script defines. */
declare const editorViews: typeof Views;
type UrlPolicy = { createScriptURL(input: string): string };
declare const trustedTypes: { createPolicy(name: string, rules: UrlPolicy): UrlPolicy } | undefined;

const RETRY_MS = 2000;

const rules: UrlPolicy = { createScriptURL: () => 'console/editor.js' };
const policy = typeof trustedTypes === 'undefined' ? rules : trustedTypes.createPolicy('editor', rules);

let loaded: Promise<typeof Views> | undefined;
/** True from a failed attempt until one succeeds. */
export let hasFailed = false;

/** Returns the views; repeats the request until a replica of this version answers. */
export const loadViews = () => (loaded ??= new Promise(attempt));

function attempt(resolve: (views: typeof Views) => void) {
  const script = document.createElement('script');
  const onEnd = ({ type }: Event) => {
    script.remove();
    hasFailed = type === 'error';
    if (hasFailed) setTimeout(attempt, RETRY_MS, resolve);
    // The browser can handle input between the script and its first view.
    else setTimeout(resolve, 0, editorViews);
    redraw();
  };
  Object.assign(script, {
    integrity: EDITOR_INTEGRITY,
    src: policy.createScriptURL(''),
    onload: onEnd,
    onerror: onEnd,
  });
  document.head.append(script);
}
