"""Substitutes for machines without a Docker engine or a container registry. Other machines do not use them.

``own_engine`` starts dockerd, with ``bounded_runc`` for hosts that lack some capabilities. ``base_images`` and
``node_image`` use Debian packages and built binaries to create the images that Docker and kind would pull.
"""
