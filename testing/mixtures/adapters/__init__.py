"""One module for the native API, and one for each gateway, with the name of the gateway's folder.

Each has `QUEUES` and `TOPICS`: an adapter, or a sentence that says why the protocol has no such objects.
"""
