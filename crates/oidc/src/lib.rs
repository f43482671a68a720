//! What nodes, the console and the command line ask of an OpenID Connect issuer.
