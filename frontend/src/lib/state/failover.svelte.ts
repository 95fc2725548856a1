/**
 * Where to go when the node that served this page is gone, or unfit.
 *
 * Nodes know no CORS, so this page cannot talk to another member: it can only see that there is one, and
 * go there as a whole, to the same screen. If no member answers at its address, as after a new router, it goes to the local name.
 * A page at the cluster's https or local name stays, and waits for the name to move.
 */
import { api, type Member } from '$lib/api';
import { identity } from '$lib/api/identity';
import { hasLocalName, isHomeOnly } from '$lib/format/links';
import { live } from './live.svelte';
import { reachableLocalOrigin } from './local-name';
import { session } from './session.svelte';
import { hasUnfinishedWork } from './unsaved';

/** Seconds between finding another member and going there. */
const GRACE_SECS = 15;
/** How often the handover ticket is renewed. It is valid for ten minutes. */
const RENEW_MS = 120_000;

class Failover {
	/** A member that answers, and its address. */
	found = $state.raw<{ id: string; origin: string } | null>(null);
	/** Members to try by hand while none has answered. */
	others = $state.raw<{ id: string; origin: string }[]>([]);
	/** Seconds until the page goes there by itself; null where it does not. */
	left = $state<number | null>(null);
	/** `live.reconnections` when the user chose to stay. A recovery ends that choice, also one between two ticks. */
	#stayedAt: number | null = null;
	#looking = false;
	/** The URL fragment that keeps this tab signed in on another member. Only a running node can issue it. */
	#handover = $state('');
	#renewAt = 0;
	/** Everybody seen so far, by name: just after a restart a node knows nobody but itself. */
	#known = new Map<string, Member>();

	/** Watches the connection until the returned function is called. */
	start(): () => void {
		const timer = setInterval(() => void this.#tick(), 1_000);
		const unsubscribe = session.whenChanged(() => {
			this.#handover = '';
			this.#renewAt = 0;
		});
		return () => {
			clearInterval(timer);
			unsubscribe();
		};
	}

	stay(): void {
		this.#stayedAt = live.reconnections;
		this.left = null;
	}

	/** This screen at an address that has not answered. It gets no ticket, since any machine may have that address. */
	unconfirmedTarget(origin: string): string {
		return `${origin}${location.pathname}${location.search}`;
	}

	/** This screen on another member. The ticket carries this tab's key, and the local name may get only a home-only one. */
	target(origin = this.found?.origin ?? location.origin): string {
		const mayGetKey = !hasLocalName(origin) || isHomeOnly(session.me?.id ?? '');
		return this.unconfirmedTarget(origin) + (mayGetKey ? this.#handover : '');
	}

	async #renewHandover(): Promise<void> {
		const due = (this.#renewAt = Date.now() + RENEW_MS);
		const fragment = await api.handover.issue().catch(() => null);
		// The token may have changed in the meantime.
		if (fragment !== null && this.#renewAt === due) this.#handover = fragment;
	}

	async #tick(): Promise<void> {
		for (const member of live.members) this.#known.set(member.id, member);
		if (live.link === 'live' && !live.isUnfit && session.signedIn && Date.now() >= this.#renewAt) void this.#renewHandover();
		if (!live.isUnfit && (live.link !== 'lost' || live.lostAt === null)) {
			this.found = null;
			this.left = null;
			this.#stayedAt = null;
			return;
		}
		if (isAtMovingName()) return;
		if (!this.found) {
			if (!this.#looking) {
				this.#looking = true;
				await this.#look().finally(() => (this.#looking = false));
			}
			return;
		}
		if (this.#stayedAt === live.reconnections || document.hidden) return;
		if (hasUnfinishedWork()) {
			this.left = null;
			return;
		}
		this.left = (this.left ?? GRACE_SECS) - 1;
		if (this.left <= 0) location.assign(this.target());
	}

	async #look(): Promise<void> {
		const mayWork = (m: Member) => m.id !== live.me && m.status !== 'left' && !live.unfit.includes(m.id);
		const others = [...this.#known.values()].filter((m) => mayWork(m) && m.http_port !== 0);
		// Who was well when last heard of is asked first.
		others.sort((a, b) => Number(b.status === 'alive') - Number(a.status === 'alive'));
		const places = others.map((m) => ({ id: m.id, origin: originOf(m) })).filter((p) => p.origin !== location.origin);
		// With https, only an answer shows that a member has a certificate for its address.
		this.others = location.protocol === 'https:' ? [] : places.slice(0, 3);
		for (const { id, origin } of places) {
			if (await identity.isMemberAt(origin)) {
				this.found = { id, origin };
				return;
			}
		}
		// The name may still lead to a machine that answers but is unfit.
		if (live.link !== 'lost') return;
		const origin = await reachableLocalOrigin();
		if (origin !== null) this.found = { id: new URL(origin).hostname, origin };
	}
}

/** Whether this page uses the automatic certificate, which covers no member's own address. */
export function isAtClusterName(): boolean {
	return location.protocol === 'https:' && session.me?.automatic_https === true && session.me.public_url === location.origin;
}

/** Whether another machine takes this page's address over. */
export const isAtMovingName = (): boolean => isAtClusterName() || hasLocalName(location.origin);

/** The address of a member's own page. Beside automatic https, members serve it by plain HTTP in their home network. */
export function originOf(member: Member): string {
	const host = member.addr.includes(':') && !member.addr.startsWith('[') ? `[${member.addr}]` : member.addr;
	const protocol = isAtClusterName() ? 'http:' : location.protocol;
	return `${protocol}//${host}:${member.http_port}`;
}

export const failover = new Failover();
