// Rendering of JSX. Each change renders the whole page again, and updates the elements that differ.

type Props = Record<string, any>;
type Component = (props: any) => Child;
export type Child = View | string | number | boolean | null | undefined | Child[];

export interface View {
  type: string | Component;
  props: Props;
}

/** View that is on the page. */
interface Mounted {
  view: View;
  key: unknown;
  /** Absent for a component. */
  node?: Element | Text;
  children: Mounted[];
  hooks: Hook[];
}

interface Hook {
  value?: any;
  inputs?: unknown[];
  cleanUp?: (() => void) | void;
}

declare global {
  namespace JSX {
    type Element = View;
    type ElementType = string | Component;
    type IntrinsicElements = Record<string, Props>;
    interface IntrinsicAttributes {
      key?: unknown;
    }
    interface ElementChildrenAttribute {
      children: unknown;
    }
  }
}

const TEXT = '#text';
const SVG_TAGS = new Set(['svg', 'g', 'path', 'rect', 'text', 'circle']);
/** Properties whose attribute of the same name sets only the initial value, or does not exist. */
const PROPERTIES = new Set(['value', 'checked', 'defaultValue', 'defaultChecked', 'indeterminate']);

let render = () => {};
let isScheduled = false;
let effects: (() => void)[] = [];
let current: { hooks: Hook[]; next: number };

export const h = (type: View['type'], props: Props | null, ...children: Child[]): View => ({
  type,
  props: { ...props, children },
});

export const Fragment = (props: { children?: Child }) => props.children;

/** Shows a component in an element. */
export function mount(root: Component, parent: Element) {
  let mounted: Mounted[] = [];
  render = () => {
    mounted = updateAll(mounted, h(root, null));
    place(parent, mounted);
    const due = effects;
    effects = [];
    due.forEach((effect) => effect());
  };
  render();
}

/** Renders the page again before it is painted. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  queueMicrotask(() => {
    isScheduled = false;
    render();
  });
}

export function useRef<T>(initial: T): { current: T } {
  return useMemo(() => ({ current: initial }), []);
}

export function useState<T>(initial: T): [T, (value: T) => void] {
  const cell = useRef(initial);
  return [cell.current, (value) => ((cell.current = value), redraw())];
}

export function useMemo<T>(compute: () => T, inputs: unknown[]): T {
  const hook = nextHook();
  if (hasChanged(hook, inputs)) hook.value = compute();
  return hook.value;
}

/** Runs `effect` after a render that has changed an input. It can return a function that undoes it. */
export function useEffect(effect: () => Hook['cleanUp'], inputs: unknown[]) {
  const hook = nextHook();
  if (!hasChanged(hook, inputs)) return;
  effects.push(() => {
    hook.cleanUp?.();
    hook.cleanUp = effect();
  });
}

const nextHook = () => (current.hooks[current.next++] ??= {});

function hasChanged(hook: Hook, inputs: unknown[]) {
  const earlier = hook.inputs;
  hook.inputs = inputs;
  return !earlier || inputs.some((input, index) => input !== earlier[index]);
}

/** Matches children with the earlier ones by their key, or else by their position. */
function updateAll(earlier: Mounted[], children: Child): Mounted[] {
  const unused = new Map(earlier.map((one) => [one.key, one]));
  const mounted: Mounted[] = [];
  (Array.isArray(children) ? children : [children]).forEach((child, position) => {
    if (child == null || typeof child === 'boolean' || child === '') return;
    const view = toView(child);
    const key = view.props.key === undefined ? position : `key ${view.props.key}`;
    const match = unused.get(key)?.view.type === view.type ? unused.get(key) : undefined;
    if (match) unused.delete(key);
    mounted.push(update(match ?? create(view, key), view));
  });
  unused.forEach(unmount);
  return mounted;
}

function toView(child: View | Child[] | string | number): View {
  if (Array.isArray(child)) return { type: Fragment, props: { children: child } };
  return typeof child === 'object' ? child : { type: TEXT, props: { text: String(child) } };
}

function create({ type }: View, key: unknown): Mounted {
  const node = typeof type === 'string' ? createNode(type) : undefined;
  return { view: { type, props: {} }, key, node, children: [], hooks: [] };
}

function createNode(type: string) {
  if (type === TEXT) return new Text();
  if (!SVG_TAGS.has(type) && type !== 'svg-a') return document.createElement(type);
  return document.createElementNS('http://www.w3.org/2000/svg', type.replace('svg-', ''));
}

function update(mounted: Mounted, view: View): Mounted {
  const [earlier, { type, props }, { node }] = [mounted.view.props, view, mounted];
  mounted.view = view;
  if (typeof type === 'function') {
    current = { hooks: mounted.hooks, next: 0 };
    mounted.children = updateAll(mounted.children, type(props));
  } else if (node instanceof Text) {
    if (props.text !== earlier.text) node.data = props.text;
  } else if (node) {
    mounted.children = updateAll(mounted.children, props.children);
    // The child of a text area is its initial value.
    if (type !== 'textarea') place(node, mounted.children);
    for (const name in { ...earlier, ...props }) {
      if (props[name] !== earlier[name]) setProperty(node, name, props[name]);
    }
  }
  return mounted;
}

function setProperty(element: Element & Props, name: string, value: any) {
  if (name === 'children' || name === 'key') return;
  if (name === 'ref') value.current = element;
  else if (name === 'style') Object.assign(element.style, value);
  else if (name.startsWith('on')) element[name.toLowerCase()] = value;
  else if (PROPERTIES.has(name)) element[name] = value ?? '';
  else if (value == null || (value === false && !name.startsWith('aria-'))) element.removeAttribute(name);
  else element.setAttribute(name, value);
}

/** Puts the nodes in order. Those that are in place are not touched, because they would lose the focus. */
function place(parent: Element, children: Mounted[]) {
  const nodes = children.flatMap(nodesOf);
  const kept = new Set<Node>(nodes);
  [...parent.childNodes].forEach((node) => kept.has(node) || node.remove());
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

const nodesOf = (mounted: Mounted): (Element | Text)[] =>
  mounted.node ? [mounted.node] : mounted.children.flatMap(nodesOf);

function unmount(mounted: Mounted) {
  mounted.hooks.forEach((hook) => hook.cleanUp?.());
  mounted.children.forEach(unmount);
}
