"""TLS between members, independent of the clocks of the hosts."""

from __future__ import annotations

import ssl
from typing import Final

_NO_CHECK_TIME: Final = 0x200000  # X509_V_FLAG_NO_CHECK_TIME (OpenSSL, x509_vfy.h; X509_VERIFY_PARAM_set_flags(3))


def ignore_expiry(context: ssl.SSLContext) -> ssl.SSLContext:
    """Let ``context`` accept certificates of the cluster CA before and after their validity period.

    Otherwise a host whose clock is two hours ahead would renew its certificate, and the others would reject it.
    Removing a member changes the CA, which invalidates its certificate. The dates are for browsers only.
    """
    context.verify_flags |= ssl.VerifyFlags(_NO_CHECK_TIME)
    return context
