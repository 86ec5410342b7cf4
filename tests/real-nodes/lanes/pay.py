"""pay.py PASSPHRASE RPC_URL SCENARIO [ARGUMENT...]: uses a network as a client of the official SDK does."""

import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

import requests
import wasmtime
from stellar_sdk import Asset, Keypair, Network, Server, SorobanServer, TransactionBuilder, scval, xdr
from stellar_sdk.client.requests_client import RequestsClient
from stellar_sdk.exceptions import SdkError
from stellar_sdk.soroban_rpc import GetTransactionStatus

PASSPHRASE, RPC_URL, SCENARIO, *ARGUMENTS = sys.argv[1:]
# `next` adds 1 to a U32Val, whose number is in the upper half. `zeros` returns so many bytes, by the host's function
# bytes_new_from_linear_memory. The first section names protocol 22.
CONTRACT = r"""(module
  (import "b" "3" (func $bytes (param i64 i64) (result i64)))
  (memory (export "memory") 1)
  (@custom "contractenvmetav0" "\00\00\00\00\00\00\00\16\00\00\00\00")
  (@custom "padding" "PADDING")
  (func (export "zeros") (param i64) (result i64) (call $bytes (i64.const 4) (local.get 0)))
  (func (export "next") (param i64) (result i64) (i64.add (local.get 0) (i64.const 0x100000000))))"""
# An account has one transaction in a ledger, so a payment a second needs several.
PAYERS = 10


def until(question, seconds=240):
    """The first answer that is not None. A server that restarts gives errors meanwhile."""
    end = time.monotonic() + seconds
    while True:
        try:
            if (answer := question()) is not None:
                return answer
        except (SdkError, requests.RequestException, ValueError):
            if time.monotonic() > end:
                raise
        assert time.monotonic() < end, f"no answer within {seconds} s"
        time.sleep(0.3)


def rpc():
    """A new connection: one to a pod that is gone would hang."""
    return SorobanServer(RPC_URL, RequestsClient(num_retries=0, request_timeout=3, post_timeout=10))


def funded(friendbot):
    pair = Keypair.random()
    requests.get(friendbot, params={"addr": pair.public_key}, timeout=60).raise_for_status()
    return pair


def builder(pair):
    account = until(lambda: rpc().load_account(pair.public_key))
    return TransactionBuilder(account, PASSPHRASE, base_fee=1000).set_timeout(300)


def confirmed(transaction, pair):
    """Submits the same transaction until a ledger has it."""
    transaction.sign(pair)

    def result():
        found = rpc().get_transaction(transaction.hash_hex())
        if found.status != GetTransactionStatus.NOT_FOUND:
            return found
        rpc().send_transaction(transaction)
        time.sleep(0.5)
        return None

    found = until(result)
    assert found.status == GetTransactionStatus.SUCCESS, found.result_xdr
    return found


def pay(payer, payee):
    confirmed(builder(payer).append_payment_op(payee.public_key, Asset.native(), "1").build(), payer)


def entries(pair):
    key = xdr.LedgerKey(xdr.LedgerEntryType.ACCOUNT, account=xdr.LedgerKeyAccount(pair.xdr_account_id()))
    return until(lambda: rpc().get_ledger_entries([key])).entries or []


def lumens(pair):
    return xdr.LedgerEntryData.from_xdr(entries(pair)[0].xdr).account.balance.int64 / 10_000_000


def all_funded(friendbot, count):
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(funded, [friendbot] * count))


def own_friendbot():
    friendbot = until(lambda: rpc().get_network()).friendbot_url
    assert friendbot == RPC_URL.removesuffix("rpc") + "friendbot", friendbot
    return friendbot


def first():
    payer, payee = all_funded(own_friendbot(), 2)
    pay(payer, payee)
    was_paid(payee.public_key)
    print(payee.public_key)


def was_paid(account):
    assert lumens(Keypair.from_public_key(account)) == 10_001


def is_unknown(account):
    assert entries(Keypair.from_public_key(account)) == []


def root_key():
    return Keypair.from_raw_ed25519_seed(Network(PASSPHRASE).network_id())


def root_cannot_pay():
    root = root_key()
    payment = builder(root).append_payment_op(funded(own_friendbot()).public_key, Asset.native(), "1").build()
    payment.sign(root)
    result = xdr.TransactionResult.from_xdr(rpc().send_transaction(payment).error_result_xdr).result
    assert result.code == xdr.TransactionResultCode.txBAD_AUTH, result


def is_locked(treasury_file):
    root = root_key()
    account = xdr.LedgerEntryData.from_xdr(entries(root)[0].xdr).account
    assert account.thresholds.thresholds[0] == 0 and not account.signers, account
    assert lumens(root) <= 1_000
    assert lumens(Keypair.from_secret(Path(treasury_file).read_text().strip())) > 98_000_000_000


def crowd(count):
    assert [lumens(pair) for pair in all_funded(own_friendbot(), int(count))] == [10_000] * int(count)


def call(owner, operation):
    transaction = operation.build()
    found = confirmed(until(lambda: rpc().prepare_transaction(transaction)), owner)
    meta = xdr.TransactionMeta.from_xdr(found.result_meta_xdr)
    return scval.to_native((meta.v4 or meta.v3).soroban_meta.return_value)


def deployed(owner, padding=0):
    wasm = bytes(wasmtime.wat2wasm(CONTRACT.replace("PADDING", "x" * padding)))
    code = call(owner, builder(owner).append_upload_contract_wasm_op(wasm))
    return call(owner, builder(owner).append_create_contract_op(code, owner.public_key)).address


def invoked(function, number, padding=0):
    owner = funded(own_friendbot())
    address = deployed(owner, padding)
    return call(owner, builder(owner).append_invoke_contract_function_op(address, function, [scval.to_uint32(number)]))


def contract(size):
    assert invoked("next", 41, int(size)) == 42


def returns(size):
    assert invoked("zeros", int(size)) == bytes(int(size))


def wallet():
    """Friendbot pays a contract through the contract of the lumen, which a new network lacks."""
    owner = funded(own_friendbot())
    call(owner, builder(owner).append_create_stellar_asset_contract_from_asset_op(Asset.native()))
    address = deployed(owner)
    requests.get(own_friendbot(), params={"addr": address}, timeout=60).raise_for_status()
    assert rpc().get_sac_balance(address, Asset.native()).balance_entry.amount == 10_000 * 10_000_000


def horizon(url):
    friendbot = Server(url).root().call()["_links"]["friendbot"]["href"].removesuffix("{?addr}")
    assert friendbot == own_friendbot() == f"{url}/friendbot", friendbot
    pair = funded(friendbot)
    account = until(lambda: Server(url).accounts().account_id(pair.public_key).call())
    assert account["balances"][0]["balance"] == "10000.0000000", account


def fresh(horizon_url):
    """Both servers have a ledger of the last five seconds."""
    root = requests.get(horizon_url, timeout=3).json()
    closed = datetime.fromisoformat(root["history_latest_ledger_closed_at"])
    assert time.time() - closed.timestamp() < 5, closed
    assert rpc().get_latest_ledger().sequence >= root["history_latest_ledger"] - 1


def load(friendbot, stop, longest):
    """Pays once a second until the file `stop` exists, for at most 20 minutes."""
    # RPC can ingest a ledger before its captive core answers queries for it, and friendbot then returns an error.
    payee, *payers = until(lambda: all_funded(friendbot, PAYERS + 1), seconds=90)
    began, confirmations = time.monotonic(), []

    def keep_paying(place):
        for turn in range(place, 1200, PAYERS):
            time.sleep(max(0, began + turn - time.monotonic()))
            if Path(stop).exists():
                return
            pay(payers[place], payee)
            confirmations.append(time.monotonic())
            print("paying", flush=True)

    with ThreadPoolExecutor(PAYERS) as pool:
        list(pool.map(keep_paying, range(PAYERS)))
    pause = max(later - earlier for earlier, later in itertools.pairwise(sorted(confirmations)))
    arrived = lumens(payee) - 10_000
    print(f"{len(confirmations)} payments were confirmed and {arrived:.0f} arrived; the longest pause was {pause:.1f} s")
    assert arrived == len(confirmations) and pause < float(longest)


SCENARIOS = first, was_paid, is_unknown, root_cannot_pay, is_locked, crowd, contract, returns, wallet, horizon, fresh, load
{scenario.__name__: scenario for scenario in SCENARIOS}[SCENARIO](*ARGUMENTS)
