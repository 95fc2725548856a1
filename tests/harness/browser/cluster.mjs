/**
 * Real nodes on this machine, for a browser to look at.
 *
 * Each cluster has ports and folders of its own and ends only what it started.
 */
import { spawn } from 'node:child_process';
import dgram from 'node:dgram';
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { demand } from './demand.mjs';
import { DEADLINE_MS, eventually } from './eventually.mjs';
import { Network } from './network.mjs';

const ROOT = new URL('../../../', import.meta.url).pathname;
export const BIN = join(process.env.KEPLER_BIN_DIR ?? join(process.env.CARGO_TARGET_DIR ?? join(ROOT, 'target'), 'debug'), 'kepler-node');

/** The system may offer a port again until a node has bound it. */
const givenPorts = new Set();

/** A port that is free now, for TCP and UDP, and that no earlier call returned. */
export async function freePort() {
	for (;;) {
		const port = await new Promise((resolve, reject) => {
			const server = net.createServer().once('error', reject);
			server.listen(0, '127.0.0.1', () => {
				const { port } = server.address();
				server.close(() => resolve(port));
			});
		});
		const free = await new Promise((resolve) => {
			const socket = dgram.createSocket('udp4').once('error', () => resolve(false));
			socket.bind(port, '127.0.0.1', () => socket.close(() => resolve(true)));
		});
		// Below the ports that the system gives to outgoing connections would be safer still; a clash shows at once.
		if (free && !givenPorts.has(port)) {
			givenPorts.add(port);
			return port;
		}
	}
}

/** What a node needs to be off loopback, or to ask for a token. */
export const CLUSTER_KEY = '6b65706c65722066732c20612074657374206f6620746865206e6574776f726b';
export const API_TOKEN = 'a-token-for-the-browser-tests-01';

export class Node {
	/** `namespace`: of the network it is on, if not on loopback. */
	constructor(id, ports, folder, env, namespace = null) {
		Object.assign(this, { id, ...ports, folder, env, namespace, child: null });
		this.url = `http://${env.BIND_ADDR ?? '127.0.0.1'}:${ports.http}`;
	}

	start() {
		const log = openSync(join(this.folder, `${this.id}.log`), 'a');
		// `ip netns exec` becomes the node: its process id is the node's.
		const [program, ...args] = this.namespace ? [demand('ip'), 'netns', 'exec', this.namespace, BIN] : [BIN];
		this.child = spawn(program, args, {
			cwd: this.folder,
			stdio: ['ignore', log, log],
			env: {
				PATH: process.env.PATH,
				NODE_ID: this.id,
				HTTP_PORT: String(this.http),
				GOSSIP_PORT: String(this.gossip),
				TRANSFER_PORT: String(this.transfer),
				MIN_FREE_MB: '64',
				...this.env
			}
		});
		this.exited = new Promise((resolve) => this.child.once('exit', resolve));
	}

	/** Ends it at once, as a crash does. */
	async kill() {
		this.child.kill('SIGKILL');
		await this.exited;
		this.child = null;
	}

	async fetch(path, options = {}) {
		const headers = { 'Kepler-Client': 'test', ...(this.env.API_TOKEN ? { Authorization: `Bearer ${this.env.API_TOKEN}` } : {}) };
		return fetch(this.url + path, {
			...options,
			headers: { ...headers, ...options.headers },
			signal: options.signal ?? AbortSignal.timeout(DEADLINE_MS)
		});
	}

	async json(path) {
		const response = await this.fetch(path);
		if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
		return response.json();
	}

	/** Tells every member to `start`, `pause` or `resume` repair. */
	async repair(action) {
		const response = await this.fetch('/v1/repair', { method: 'POST', body: JSON.stringify({ action, all: true }) });
		if (!response.ok) throw new Error(`${action} repair: ${response.status} ${await response.text()}`);
	}

	async put(name, body, type = 'application/octet-stream', query = '') {
		const path = `/v1/files/${name.split('/').map(encodeURIComponent).join('/')}${query}`;
		const response = await this.fetch(path, { method: 'PUT', body, headers: { 'Content-Type': type } });
		if (!response.ok) throw new Error(`PUT ${name}: ${response.status} ${await response.text()}`);
		return response.json();
	}

	async ready() {
		return (await this.fetch('/readyz').catch(() => null))?.status === 200;
	}
}

export class Cluster {
	constructor(env, network = null) {
		this.env = env;
		this.network = network;
		this.folder = mkdtempSync(join(tmpdir(), 'kepler-browser-'));
		this.nodes = [];
	}

	/**
	 * Starts `count` nodes and waits until all know and admit each other.
	 * `apart`: each node on a host of its own, between which `network` can be cut.
	 */
	static async start(count = 3, env = {}, { apart = false } = {}) {
		const cluster = apart ? new Cluster({ CLUSTER_KEY, API_TOKEN, ...env }, new Network()) : new Cluster(env);
		try {
			for (let i = 0; i < count; i += 1) await cluster.add();
			await cluster.settled();
		} catch (error) {
			await cluster.stop();
			throw error;
		}
		return cluster;
	}

	/** Starts one more. */
	async add(id = `node-${String.fromCharCode(97 + this.nodes.length)}`) {
		const host = this.network?.add() ?? null;
		const ports = host === null ? { http: await freePort(), gossip: await freePort(), transfer: await freePort() } : { http: 3000, gossip: 4000, transfer: 5000 };
		const place = host === null ? {} : { BIND_ADDR: this.network.address(host), PLAIN_HTTP_NETWORKS: '198.18.0.0/15' };
		const seeds = this.nodes.filter((n) => n.child).map((n) => `${n.env.BIND_ADDR ?? '127.0.0.1'}:${n.gossip}`);
		const env = { ...this.env, ...place, ...(seeds.length ? { SEEDS: seeds.join(',') } : {}) };
		const node = new Node(id, ports, this.folder, env, host === null ? null : this.network.namespace(host));
		node.start();
		this.nodes.push(node);
		await eventually(`${id} is ready`, () => node.ready()).catch((error) => {
			error.message += `\n${this.log(node)}`;
			throw error;
		});
		return node;
	}

	/** All running nodes are ready, see each other alive and share a roster. */
	async settled() {
		const running = this.nodes.filter((n) => n.child);
		await eventually(
			'the cluster has settled',
			async () => {
				for (const node of running) {
					if (!(await node.ready())) return false;
					const { members, roster } = await node.json('/v1/cluster');
					if (members.filter((m) => m.status === 'alive').length !== running.length) return false;
					if ((roster?.members.length ?? 0) < running.length) return false;
				}
				return true;
			}
		);
	}

	log(node) {
		return readFileSync(join(this.folder, `${node.id}.log`), 'utf8').split('\n').slice(-20).join('\n');
	}

	async stop() {
		for (const node of this.nodes) if (node.child) await node.kill();
		this.network?.close();
		rmSync(this.folder, { recursive: true, force: true });
	}
}
